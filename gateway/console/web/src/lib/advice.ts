// Adds this cluster's address to the commands that messages suggest, as cmd/internal/advice does for the CLI.
// It also converts the times in messages to the page's time zone.
import { shellQuote } from "./cli";
import { formatDateTime } from "./format";

// A test in cmd/shardstream compares these three patterns with the program's commands.
const callsCluster =
  /^(access explain|archive|backup|bench|channel|cluster|consumers|fault|mapping|mirror|put|queue|search|stream|support-bundle|tail|usage|work)( |$)/;
const needsBrokers =
  /^(archive|backup|cluster|support-bundle|stream (list --deleted|protect|purge|restore|undelete|unprotect))( |$)/;
const isLocal = /^cluster (init|install)/;

const doubleQuoted = /"(?:[^"\\\n]|\\.)*"/.source;
const singleQuoted = /'[^']*'(?:(?:\\'|"'")'[^']*')*/.source;
const plain = /(?:(?![,:](?:\s|$)|\. [A-Z])[^\s'"`;()&|<>#])+/.source;
const word = `(?!-- )(?:(?:[\\w-]+=)?(?:${singleQuoted}|${doubleQuoted})|${plain})`;
const commandOrQuotation = new RegExp(`\\B${doubleQuoted}\\B|(?:^|[\\s'\`(])shardstream((?: ${word})+)`, "g");

/**
 * Returns a message whose suggested commands reach this cluster. A command that needs the brokers gets a
 * placeholder, because their addresses can mean another cluster on the user's machine.
 */
export function forThisCluster(message: string): string {
  return message.replace(commandOrQuotation, (whole, words: string | undefined) => {
    const command = words?.trim() ?? "";
    if (!callsCluster.test(command) || isLocal.test(command)) return whole;
    if (/ --(endpoint|broker|profile|help)\b/.test(command)) return whole;
    if (needsBrokers.test(command)) return `${whole} --broker HOST:PORT`;
    return `${whole} --endpoint ${shellQuote(location.origin)}`;
  });
}

// A time in a sentence follows a preposition. Quotations and the flags of commands stay as they are.
const timeOrQuotation = new RegExp(
  `${doubleQuoted}|(?<= (?:at|from|to|since|before|after|until) )\\d{4}-\\d\\d-\\d\\dT[\\d:.]+Z`,
  "g",
);

const inLocalTime = (sentence: string) =>
  sentence.replace(timeOrQuotation, (found) =>
    found[0] === '"' ? found : formatDateTime(Date.parse(found)),
  );

/** Parses a response of the console's API, and adapts the fields that hold advice or sentences. */
export function parseWithAdvice(json: string) {
  const response = JSON.parse(json);
  if (/shardstream |\dZ/.test(json)) adapt(response);
  return response;
}

function adapt(object: Record<string, unknown>) {
  for (const [field, value] of Object.entries(object)) {
    if (field === "tags") continue; // users choose its keys
    if (field === "saw") object.saw = (value as string[]).map(inLocalTime);
    else if (typeof value === "object" && value) adapt(value as Record<string, unknown>);
    else if (typeof value !== "string") continue;
    else if (["do", "fix"].includes(field)) object[field] = forThisCluster(inLocalTime(value));
    else if (["what", "problem", "message", "refusal"].includes(field)) object[field] = inLocalTime(value);
  }
}
