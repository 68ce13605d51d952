/** Charts of lag and throughput over the last hour. */

import { call } from "../api.js";
import { chart } from "../chart.js";
import { h } from "../dom.js";
import { byteRate, counted, duration, rate, shortNumber } from "../format.js";
import { missing, section } from "../parts.js";
import { select } from "../router.js";

// An idle source responds every half second, and a slow one within a few seconds.
const SILENT_MS = 10_000;

// Time ranges in minutes. The engine keeps an hour.
const RANGES = [5, 15, 60];

/** Return the feed with the measurements of a link or mirror topic, or of all links. */
export function historyFeed(request) {
  return { every: 10_000, read: (signal) => call("EngineService/GetHistory", request, signal) };
}

/** Describe the charts. */
export function charts(feed, query, changed) {
  if (!feed.value) return section("Lag and throughput", missing(feed));
  const minutes = RANGES.find((range) => String(range) === query.minutes) ?? RANGES.at(-1);
  const all = feed.value.measurements;
  const measurements = all.filter(({ time }) => Date.parse(all.at(-1).time) - Date.parse(time) <= minutes * 60_000);
  const rangeButton = (range) =>
    h(
      "button",
      {
        type: "button",
        class: "small",
        "aria-pressed": String(range === minutes),
        onclick: () => select({ minutes: String(range) }),
      },
      `${range} min`,
    );
  const plot = (value) => measurements.map((entry) => ({ time: Date.parse(entry.time), value: value(entry) }));
  const records = (value) => (value < 100_000 ? counted(Math.round(value), "record") : `${shortNumber(value)} records`);
  return section(
    "Lag and throughput",
    h("div", { class: "states", role: "group", "aria-label": "Time range" }, RANGES.map(rangeButton)),
    h(
      "div",
      { class: "charts" },
      chart("Lag", plot(missingRecords), records, 100, changed),
      chart("Time behind", plot((entry) => entry.lag_ms), duration, 10_000, changed),
      chart("Records copied", plot((entry) => entry.records_per_second), rate, 10, changed),
      chart("Bytes copied", plot((entry) => entry.bytes_per_second), byteRate, 1000, changed),
    ),
  );
}

/** Return how many records are missing, or -1 if this is unknown: a source that does not respond may have new ones. */
function missingRecords({ lag_records: records, lag_ms: behind }) {
  return records === 0 && behind > SILENT_MS ? -1 : records;
}
