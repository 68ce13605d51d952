/** Texts for numbers, times and lags, in the words of the command line. */

import { now } from "./api.js";
import { h } from "./dom.js";

// A source that responds regularly has been heard within this time.
export const SILENT_MS = 5_000;

const numbers = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const decimals = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });
const shortNumbers = new Intl.NumberFormat("en-US", { notation: "compact", maximumFractionDigits: 1 });

/** Return a number with separators, or "unknown" for -1. */
export function number(value) {
  return value < 0 ? "unknown" : numbers.format(value);
}

/** Return a number in a few characters, such as "21.5K". */
export function shortNumber(value) {
  return shortNumbers.format(value);
}

/** Return a number with its noun, such as "1 record" or "21,502 records". */
export function counted(count, noun) {
  return `${numbers.format(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** Return a rate, such as "1,200 records/s". */
export function rate(perSecond) {
  return `${perSecond > 0 && perSecond < 10 ? decimals.format(perSecond) : numbers.format(perSecond)} records/s`;
}

/** Return a number of bytes, such as "1.5 MB". */
export function byteSize(bytes) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const index = Math.max(units.findLastIndex((_, power) => bytes >= 0.9995 * 1000 ** power), 0);
  const value = bytes / 1000 ** index;
  return `${(index > 0 && value < 100 ? decimals : numbers).format(value)} ${units[index]}`;
}

/** Return a rate of bytes, such as "1.5 MB/s". */
export function byteRate(perSecond) {
  return `${byteSize(perSecond)}/s`;
}

/** Return the throughput of a link in records and in bytes. */
export function throughput({ records_per_second: records, bytes_per_second: bytes }) {
  return `${rate(records)}, ${byteRate(bytes)}`;
}

/** Return a duration in the largest unit of which it has at least two, such as "90 s" or "3 min". */
export function duration(milliseconds) {
  const seconds = milliseconds / 1000;
  for (const [unit, size] of [
    ["days", 86_400],
    ["h", 3600],
    ["min", 60],
  ]) {
    if (seconds >= 2 * size) return `${Math.floor(seconds / size)} ${unit}`;
  }
  return `${Math.max(0, Math.round(seconds))} s`;
}

/** Return a short duration with its tenths of a second, such as "1.8 s". */
export function shortDuration(milliseconds) {
  return `${decimals.format(milliseconds / 1000)} s`;
}

/** Return a time of the day in UTC, with the date unless it is today. */
export function timeOfDay(time, { seconds = true } = {}) {
  const text = new Date(time).toISOString();
  const isToday = text.slice(0, 10) === new Date(now()).toISOString().slice(0, 10);
  return `${isToday ? "" : `${text.slice(0, 10)} `}${text.slice(11, seconds ? 19 : 16)} UTC`;
}

/** Describe how long ago something was. The exact time is in the title. */
export function ago(time) {
  const text = `${duration(now() - Date.parse(time))} ago`;
  return h("time", { datetime: time, title: timeOfDay(time) }, text);
}

/** Describe since when something is so: "since 03:02:11 UTC (4 min)". */
export function since(time) {
  if (!time) return null;
  const age = duration(now() - Date.parse(time)).replace(" ", "\u00a0");
  return h("time", { datetime: time }, `since ${timeOfDay(time)} (${age})`);
}

/** Return whether a lag is from some time ago, because the source does not respond. */
export function isOld(lag) {
  return Boolean(lag?.as_of) && lag.age_ms > SILENT_MS;
}

/** Return the time since the source reported a lag. It keeps growing while the engine does not respond. */
function ageOf(lag) {
  return duration(Math.max(lag.age_ms, now() - Date.parse(lag.as_of)));
}

/** Return a lag for a column of a table, for example "0 records, 62 s ago". */
export function shortLag(lag) {
  if (!lag) return "";
  if (!lag.as_of) return "unknown";
  const parts = [counted(lag.records, "record")];
  if (isOld(lag)) parts.push(`${ageOf(lag)} ago`);
  if (lag.unknown_partitions) parts.push(`${counted(lag.unknown_partitions, "partition")} unknown`);
  if (lag.failed_records) parts.push(`${number(lag.failed_records)} in failed topics`);
  if (lag.left_out) parts.push(`${number(lag.left_out)} older left out`);
  if (lag.source_is_mirror) parts.push("source is a mirror");
  return parts.join(", ");
}

/** Return the time by which a mirror is behind its source. */
export function behind(lagMs) {
  return lagMs < 0 ? "unknown" : duration(lagMs);
}

/** Return the age of the copied offsets of a consumer group, which the engine reported at the time `at`. */
export function offsetsAge({ offsets_age_ms: age }, at = now()) {
  return age < 0 ? "of unknown age" : `${duration(age + now() - at)} old`;
}

export const SOURCE_IS_MIRROR = "The source is itself a mirror, and it is unknown what it lacks of its own source.";

/** Return how many records a mirror topic lacked at its failover. The age of such a lag is that at the failover. */
export function missingAtFailover(lag) {
  if (!lag.as_of) return "unknown, because the source had not responded";
  const before = isOld(lag) ? `, ${duration(lag.age_ms)} before the failover` : "";
  const more = lag.unknown_partitions || lag.source_is_mirror ? " or more" : "";
  const chain = lag.source_is_mirror ? `. ${SOURCE_IS_MIRROR}` : "";
  return `${counted(lag.records, "record")}${more} as of ${timeOfDay(lag.as_of)}${before}${chain}`;
}

/** Return the sum of several lags, with the age of the oldest. Failed mirror topics do not date working ones. */
export function totalLag(lags) {
  const isWorking = lags.some((lag) => lag && !lag.has_failed);
  const known = lags.filter((lag) => lag?.as_of && !(isWorking && lag.has_failed));
  const sum = (name) => lags.reduce((total, lag) => total + (lag?.[name] ?? 0), 0);
  const oldest = known.reduce((worst, lag) => (lag.age_ms > (worst?.age_ms ?? -1) ? lag : worst), null);
  return {
    records: sum("records"),
    partitions: sum("partitions"),
    unknown_partitions: sum("unknown_partitions"),
    source_is_mirror: lags.some((lag) => lag?.source_is_mirror),
    as_of: oldest?.as_of,
    age_ms: oldest?.age_ms ?? 0,
    lag_ms: Math.max(-1, ...known.map((lag) => lag.lag_ms)),
  };
}
