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
export const maxDepth = 40;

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

export function hexDump(bytes: Uint8Array, start: number, end: number, width: number) {
  const lines = [];
  for (let at = start; at < end; at += width) {
    const line = [...bytes.subarray(at, at + width)];
    const digits = line.map((byte) => hex(byte, 2)).join(" ");
    const ascii = String.fromCharCode(...line).replace(/[^ -~]/g, ".");
    lines.push(`${hex(at, 4)}  ${digits.padEnd(3 * width)} ${ascii}`);
  }
  return lines.join("\n");
}

export const hexPreview = (bytes: Uint8Array) =>
  Array.from(bytes.subarray(0, 100), (byte) => hex(byte, 2)).join(" ") + (bytes.length > 100 ? "…" : "");

/** Reports whether a record is unreadable as text. Colour codes and a few bytes of Latin-1 don't make it so. */
export function isBinary({ text }: Row) {
  const start = text.slice(0, 200);
  return (start.match(/(?![\t\n\r\x1b])[\p{Cc}\ufffd]/gu)?.length ?? 0) > start.length / 8;
}
