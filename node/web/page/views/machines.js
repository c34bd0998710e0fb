// Machines: the map, and the same as a table.

import { path } from "../api.js";
import { h } from "../dom.js";
import { bytes, counted, duration, isOver, roundTrip } from "../format.js";
import { fetched } from "../resource.js";
import { machineName, may, state } from "../state.js";
import { badge, empty, heading, meta, paged, table } from "../widgets.js";
import { details } from "../wording.js";
import { map } from "./map.js";
import { phonesPanel } from "./phones.js";

const COLUMNS = ["Machine", "State", "Person", "Link", ">Round trip", ">Sessions", ">Tasks", ">Last seen", "Version", ">Slots", ">Free disk"];

function cells(/** @type {Peer & {self?: boolean}} */ machine) {
  const link = state.topology?.links.find((one) => [machine.node, state.status.node.id].every((id) => id === one.from || id === one.to));
  const kind = machine.ssh ? "ssh" : machine.link;
  const way = machine.self ? "this machine" : link?.kind === "circuit" ? `via ${link.via.join(", ") || "a relay"}` : (kind ?? (machine.state === "live" ? "by others" : ""));
  return [
    h("b", machineName(machine)),
    badge(machine.state),
    machine.owner,
    way,
    roundTrip(machine.rtt_ms),
    state.sessions.filter((row) => row.node === machine.node && row.status !== "ended").length,
    state.tasks.filter((task) => task.node === machine.node && !isOver(task)).length,
    machine.state === "live" ? "now" : machine.last_seen_s == null ? "never" : `${duration(machine.last_seen_s)} ago`,
    machine.version?.replace(/^hivemesh /, ""),
    machine.slots && `${machine.slots_used}/${machine.slots}`,
    machine.disk_free_mb != null && bytes(machine.disk_free_mb * 1e6),
  ];
}

export function machinesView() {
  const { node } = state.status;
  const /** @type {Fetched<WorkerMachine[]>} */ { value: workers } = fetched(path("workers"), { maxAgeMs: 5000 });
  const { slots, running, disk_free_mb } = workers?.[0] ?? {};
  const /** @type {Peer[]} */ all = [{ ...node, slots, slots_used: running, disk_free_mb, node: node.id, version: [node.version, node.build?.slice(0, 8)].filter(Boolean).join("+"), self: true, state: "live" }, ...state.peers.filter((peer) => peer.state !== "expelled")];
  const key = (kind, text) => h("span", h("svg.map", { viewBox: "0 0 28 4", "aria-hidden": true }, h("path.edge.own", { class: kind, d: "M1 2h26" })), text);
  return h("div.pane",
    heading("Machines", meta(`${all.filter((one) => one.state === "live").length} of ${counted(all.length, "machine")} live`)),
    h("div.panel.atlas",
      state.topology && map(state.topology, innerWidth < 760 ? 340 : 820),
      all.length > 1 ? h("p.legend", key("direct", "direct"), key("circuit", "relayed"), h("span", "The number counts sessions; an amber dot means that something is waiting."))
        : empty("This machine is alone", "Add another one from its terminal.", details("Run here: hivemesh invite"))),
    paged("machines", all, (shown) => h("div.panel.unbroken", table("Machines", COLUMNS, shown.map(cells)))),
    may("always") && phonesPanel());
}
