// Turns a call of the Kinesis API into a command for the AWS CLI, version 1 or 2, in a POSIX shell.
import { fromBase64 } from "./base64";

/** A terminal can act on these characters, or they can disguise a command. */
const invisible = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** The CLI takes such a value for an option, or replaces it with the content of a file or URL. */
const interpreted = /^(-|(fileb?|https?):\/\/)/;

function isVisible(text: string): boolean {
  return text.search(invisible) < 0;
}

/** Quotes a word for a POSIX shell. */
export function shellQuote(word: string): string {
  return /^[\w@%+:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

/** Returns a command of the shardstream program for this gateway. A flag without a value is left out. */
export function shardstreamCommand(
  command: string,
  positionals: string[],
  flags: Record<string, string | boolean | undefined> = {},
) {
  const words = Object.entries({ endpoint: location.origin, ...flags }).flatMap(([flag, value]) => {
    if (!value) return [];
    if (typeof value !== "string") return [`--${flag}`];
    return value.startsWith("-") ? [`--${flag}=${quoteVisibly(value)}`] : [`--${flag}`, quoteVisibly(value)];
  });
  if (positionals.some((word) => word.startsWith("-"))) words.push("--");
  return ["shardstream", command, ...words, ...positionals.map(quoteVisibly)].join(" ");
}

/** Quotes a word for a POSIX shell, and lets printf write the word's invisible characters. */
function quoteVisibly(word: string): string {
  if (isVisible(word)) return shellQuote(word);
  const octal = (byte: number) => "\\0" + byte.toString(8).padStart(3, "0");
  const escaped = word
    .replaceAll("\\", "\\\\")
    .replace(invisible, (character) => Array.from(new TextEncoder().encode(character), octal).join(""));
  return `"$(printf %b ${shellQuote(escaped)})"`;
}

function visibleJSON(value: unknown): string {
  const escape = (unit: string) => "\\u" + unit.charCodeAt(0).toString(16).padStart(4, "0");
  return JSON.stringify(value).replace(invisible, (character) => character.split("").map(escape).join(""));
}

function kebabCase(name: string): string {
  return name.replace(/([a-z\d])([A-Z])/g, "$1-$2").toLowerCase();
}

/** Returns a command that prints the data. */
function printData(data: string): string {
  const text = fromBase64(data);
  if (text !== undefined && isVisible(text.replaceAll("\n", ""))) return `printf %s ${shellQuote(text)}`;
  return `echo ${data} | base64 -d`;
}

/** Returns the AWS CLI command that equals kinesis(operation, input). */
export function awsCommand(operation: string, input: object): string {
  const lines = [`aws kinesis ${kebabCase(operation)}`, `--endpoint-url ${shellQuote(location.origin)}`];
  const literals: Record<string, string> = {};
  let pipe = "";
  for (const [member, value] of Object.entries(input)) {
    if (value === undefined) continue;
    const option = kebabCase(member);
    if (member === "Data") {
      // Version 1 reads the value of --data as text, and version 2 as base64. Both read a file as it is.
      pipe = `${printData(String(value))} |\n`;
      lines.push("--data fileb:///dev/stdin");
    } else if (typeof value === "boolean") {
      lines.push(value ? `--${option}` : `--no-${option}`);
    } else if (typeof value !== "string") {
      lines.push(`--${option} ${shellQuote(visibleJSON(value))}`);
    } else if (interpreted.test(value) || !isVisible(value.replaceAll("\n", ""))) {
      literals[member] = value;
    } else {
      lines.push(`--${option} ${shellQuote(value)}`);
    }
  }
  if (Object.keys(literals).length > 0) lines.push(`--cli-input-json ${shellQuote(visibleJSON(literals))}`);
  return pipe + lines.join(" \\\n  ");
}
