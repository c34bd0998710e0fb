// Bar plots of the spend by day.

import { path } from "../api.js";
import { h } from "../dom.js";
import { compact, counted, dollars, spent } from "../format.js";
import { fetched } from "../resource.js";

const DAY_MS = 86_400_000;
const MEASURES = {
  usd: { axis: (value) => (value < 10 && value % 1 ? dollars(value) : `$${compact(value)}`), exact: spent, least: 0.02 },
  sessions: { axis: compact, exact: (row) => counted(row.sessions, "session"), least: 2 },
};

export const spendBy = (by, count, maxAgeMs = 30_000) => fetched(`${path("spend")}?by=${by}&days=${count}`, { maxAgeMs });
export const dayName = (key) => new Date(key).toLocaleDateString("en", { month: "short", day: "numeric", timeZone: "UTC" });

/** List every day up to today in the node's time zone, also those without use. */
export function days(spend, count) {
  const byKey = new Map(spend.rows.map((row) => [row.key, row]));
  const times = spend.rows.map((row) => Date.parse(row.key)).filter(Number.isFinite);
  const last = Math.max(Date.parse(spend.today), ...times);
  const length = Math.min(count + 2, Math.max(count, (last - Math.min(last, ...times)) / DAY_MS + 1));
  return Array.from({ length }, (_, at) => {
    const key = new Date(last - (length - 1 - at) * DAY_MS).toISOString().slice(0, 10);
    return byKey.get(key) ?? { key, usd: 0, tokens: 0, sessions: 0 };
  });
}

/** The smallest round number that is at least the value, and whose half is round too. */
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * [1, 2, 4, 6, 8, 10].find((factor) => factor * unit >= value * (1 - 1e-9));
}

export function bars({ label, rows, measure, width, height }) {
  const { axis, exact, least } = MEASURES[measure];
  const [left, right, top, bottom] = [46, width - 16, 8, height - 26];
  const most = ceiling(Math.max(least, ...rows.map((row) => row[measure])));
  const y = (value) => bottom - ((bottom - top) * value) / most;
  const slot = (right - left) / rows.length;
  const every = Math.ceil(64 / slot);
  const line = (value) => [h("path.grid", { d: `M${left} ${y(value)}H${right}` }), h("text.axis", { x: left - 8, y: y(value) + 4 }, axis(value))];
  const bar = (row, at) =>
    h("g.day", { class: at === rows.length - 1 && "today" },
      h("title", `${dayName(row.key)}: ${exact(row)}`),
      h("rect.slot", { x: left + at * slot, y: top, width: slot, height: bottom - top }),
      h("rect.bar", { x: left + (at + 0.16) * slot, y: y(row[measure]), width: 0.68 * slot, height: bottom - y(row[measure]), rx: Math.min(2, slot / 6) }),
      (rows.length - 1 - at) % every === 0 && h("text", { x: Math.min(left + (at + 0.5) * slot, width - 24), y: height - 9 }, dayName(row.key)));
  return h("svg.plot", { class: measure, viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": label }, [0, most / 2, most].map(line), rows.map(bar));
}
