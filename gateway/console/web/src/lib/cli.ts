/** Quotes a word for a POSIX shell. */
export function shellQuote(word: string) {
  return /^[\w@%+:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

function kebabCase(name: string) {
  return name.replace(/([a-z\d])([A-Z])/g, "$1-$2").toLowerCase();
}

function option(name: string, value: unknown) {
  if (typeof value === "boolean") return `--${value ? "" : "no-"}${kebabCase(name)}`;
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return `--${kebabCase(name)}${text.startsWith("-") ? "=" : " "}${shellQuote(text)}`;
}

/** Returns the AWS CLI command that equals kinesis(operation, input). */
export function awsCommand(operation: string, input: object) {
  const options = Object.entries({ EndpointUrl: location.origin, ...input })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => option(name, value));
  return [`aws kinesis ${kebabCase(operation)}`, ...options].join(" \\\n  ");
}
