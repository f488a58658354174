import type { Row } from "./rows";

export const formats = ["Text", "JSON", "Hex"] as const;
export type Format = (typeof formats)[number];

const { rawJSON, isRawJSON } = JSON as {
  rawJSON?(text: string): unknown;
  isRawJSON?(value: unknown): boolean;
};

/** Reports whether a value from parseJson is a number. JSON.stringify returns its digits. */
export const isNumber = (value: unknown) => typeof value === "number" || Boolean(isRawJSON?.(value));

/** Deeper JSON counts as text, because its indentation could take megabytes. */
const maxDepth = 40;

function fitsDepth(value: unknown, depth: number): boolean {
  if (!value || typeof value !== "object") return true;
  return depth > 0 && Object.values(value).every((member) => fitsDepth(member, depth - 1));
}

/** Returns undefined if the text is not JSON. Numbers keep their digits if the browser allows. */
export function parseJson(text: string, depth = maxDepth): unknown {
  try {
    const parsed = JSON.parse(text, (_, value, context?: { source: string }) =>
      rawJSON && typeof value === "number" && String(value) !== context!.source
        ? rawJSON(context!.source)
        : value,
    );
    return fitsDepth(parsed, depth) ? parsed : undefined;
  } catch {
    return undefined;
  }
}

/** Replaces characters that are invisible or that reorder the text around them. */
export const printable = (text: string) => text.replace(/(?![\n\t])[\p{Cc}\p{Bidi_Control}]/gu, "·");

const hex = (n: number, digits: number) => n.toString(16).padStart(digits, "0");

function hexDump(bytes: Uint8Array, width: number) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += width) {
    const line = [...bytes.subarray(at, at + width)];
    const digits = line.map((byte) => hex(byte, 2)).join(" ");
    const ascii = String.fromCharCode(...line).replace(/[^ -~]/g, ".");
    lines.push(`${hex(at, 4)}  ${digits.padEnd(3 * width)} ${ascii}`);
  }
  return lines.join("\n");
}

/** Returns all data of a row. Data that is not JSON stays text. */
export function render(row: Row, format: Format) {
  if (format === "Hex") return hexDump(row.bytes, innerWidth > 700 ? 16 : 8);
  return (format === "JSON" && JSON.stringify(parseJson(row.text), null, 2)) || row.text;
}

/** Returns the start of a row's data, for the list. */
export function preview(row: Row, format: Format) {
  const text =
    format === "Hex"
      ? Array.from(row.bytes.subarray(0, 101), (byte) => hex(byte, 2)).join(" ")
      : render(row, format);
  const start = text.slice(0, 300).split("\n", 12).join("\n");
  return printable(start) + (start.length < text.length ? "…" : "");
}
