// Reads times as people type them.

const unitMs: Record<string, number> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 };
const durationPart = /(\d+(?:\.\d+)?)([smhdw])/g;
const datePattern = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:?\d\d)?)?$/;

export const timeHelp = "Write 15m, 2h or 7d for a time ago, or a time like 14:30 or 2026-01-31 14:30.";

/** Returns a duration such as "1h 30 min ago" as "1h30m", or undefined if the text is no duration. */
export function asDuration(text: string): string | undefined {
  const duration = text
    .toLowerCase()
    .replace(/\s/g, "")
    .replace(/^-|ago$/g, "")
    .replace(/^now$/, "0s")
    .replace(/(sec(?:ond)?|min(?:ute)?|hour|day|week)s?/g, (word) => word[0]);
  return duration && !duration.replace(durationPart, "") ? duration : undefined;
}

/** Returns Unix milliseconds, or undefined if the text is no time. A time without a zone is local. */
export function parseTime(text: string, nowMs = Date.now()): number | undefined {
  const duration = asDuration(text);
  if (duration) {
    const ago = [...duration.matchAll(durationPart)].reduce(
      (ms, [, n, unit]) => ms + Number(n) * unitMs[unit],
      0,
    );
    return Math.max(0, Math.round(nowMs - ago));
  }
  const today = new Date(nowMs).toLocaleDateString("sv");
  const dated = text
    .trim()
    .toUpperCase()
    .replace(/^(?=\d\d?:)/, `${today} `)
    .replace(/ (?=\d:)/, " 0");
  const [, day, time = "00:00", zone = ""] = datePattern.exec(dated) ?? [];
  const ms = Date.parse(`${day}T${time}${zone}`);
  // Browsers take February 30 for a day in March.
  return ms >= 0 && new Date(day).toISOString().startsWith(day) ? ms : undefined;
}
