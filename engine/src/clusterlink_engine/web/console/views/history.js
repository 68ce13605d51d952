/** Charts of lag and throughput over the last hour. */

import { call } from "../api.js";
import { chart } from "../chart.js";
import { h } from "../dom.js";
import { counted, duration, rate, shortNumber } from "../format.js";
import { missing, section } from "../parts.js";

// An idle source responds every half second, and a slow one within a few seconds.
const SILENT_MS = 10_000;

/** Return the feed with the measurements of a link or mirror topic, or of all links. */
export function historyFeed(request) {
  return { every: 10_000, read: (signal) => call("EngineService/GetHistory", request, signal) };
}

/** Describe the charts. */
export function charts(feed, changed) {
  if (!feed.value) return section("Last hour", missing(feed));
  const { measurements } = feed.value;
  const plot = (value) => measurements.map((entry) => ({ time: Date.parse(entry.time), value: value(entry) }));
  const records = (value) => (value < 100_000 ? counted(Math.round(value), "record") : `${shortNumber(value)} records`);
  return section(
    "Last hour",
    h(
      "div",
      { class: "charts" },
      chart("Missing records", plot(missingRecords), records, 100, changed),
      chart("Behind the source", plot((entry) => entry.lag_ms), duration, 10_000, changed),
      chart("Copied", plot((entry) => entry.records_per_second), rate, 10, changed),
    ),
  );
}

/** Return how many records are missing, or -1 if this is unknown: a source that does not respond may have new ones. */
function missingRecords({ lag_records: records, lag_ms: behind }) {
  return records === 0 && behind > SILENT_MS ? -1 : records;
}
