// Adds this cluster's address to the commands that messages suggest, as cmd/internal/advice does for the CLI.
import { shellQuote } from "./cli";

// A test in cmd/shardstream compares these three patterns with the program's commands.
const callsCluster =
  /^(access explain|archive|backup|bench|channel|cluster|consumers|fault|mapping|mirror|put|queue|search|stream|support-bundle|tail|work)( |$)/;
const needsBrokers =
  /^(archive|backup|cluster|support-bundle|stream (list --deleted|protect|purge|undelete|unprotect))( |$)/;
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

/** Parses a response of the console's API, whose fields "do" and "fix" hold advice. */
export function parseWithAdvice(json: string) {
  const response = JSON.parse(json);
  if (json.includes("shardstream ")) addAddresses(response);
  return response;
}

function addAddresses(object: Record<string, unknown>) {
  for (const [field, value] of Object.entries(object)) {
    if (field === "tags") continue; // users choose its keys
    if (typeof value === "object" && value) addAddresses(value as Record<string, unknown>);
    if (typeof value === "string" && (field === "do" || field === "fix"))
      object[field] = forThisCluster(value);
  }
}
