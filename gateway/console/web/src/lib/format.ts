const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });

export const formatNumber = (n: number) => (Math.abs(n) < 10 ? short : whole).format(n);
const formatTenths = (n: number) =>
  n > 0 && n < 0.1 ? "<0.1" : formatNumber(n < 1 ? Math.round(n * 10) / 10 : n);
export const formatPercent = (share: number) => `${formatTenths(share * 100)}%`;
export const formatRate = (perSecond: number) => `${formatNumber(perSecond)}/s`;
export const formatByteRate = (perSecond: number) => `${formatBytes(perSecond)}/s`;
export const formatWindow = (ms: number) => `in the last ${formatDuration(ms)}`;
export const formatAgo = (ms: number) => `${formatDuration(Math.max(1000, Date.now() - ms))} ago`;
export const formatTime = (ms: number) => new Date(ms).toLocaleTimeString("en-GB");
/** Returns local time as 2026-12-31 23:59:59. */
export const formatDateTime = (ms: number) => new Date(ms).toLocaleString("sv");
/** Returns the fraction of a time's second, as .042. */
export const formatMillis = (ms: number) => `.${String(ms % 1000).padStart(3, "0")}`;
export const plural = (n: number, noun: string) => `${formatNumber(n)} ${noun}${n === 1 ? "" : "s"}`;
export const shardId = (shard: number) => `shardId-${String(shard).padStart(12, "0")}`;

export function formatBytes(bytes: number) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; unit++) bytes /= 1024;
  return `${formatNumber(bytes)} ${units[unit]}`;
}

export function formatDuration(ms: number) {
  if (ms < 1000) return `${formatTenths(ms)} ms`;
  if (ms < 60_000) return `${formatNumber(ms / 1000)} s`;
  if (ms < 3_600_000) return `${formatNumber(ms / 60_000)} min`;
  if (ms < 48 * 3_600_000) return `${formatNumber(ms / 3_600_000)} h`;
  return plural(ms / 86_400_000, "day");
}

export const capitalize = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);
