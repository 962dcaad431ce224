// The page's copy of the tables that wardenctl sends, and the indexes over them. dashboard/wire.go
// describes the rows. Each row gets its key as the field `key`.

const NAMES = [
  'cluster', 'zones', 'nodes', 'tasks', 'services', 'networks', 'volumes', 'findings', 'expiries', 'secrets', 'audit',
];

// tables has a Map from keys to rows for each table.
export const tables = Object.fromEntries(NAMES.map((name) => [name, new Map()]));

let changes = 0;
let clockOffset = 0;

// apply takes one line of the stream.
export function apply(update) {
  clockOffset = update.now - Date.now();
  if (update.reset) clear();
  for (const [name, rows] of Object.entries(update.set ?? {})) {
    for (const key in rows) {
      rows[key].key = key;
      tables[name].set(key, rows[key]);
    }
  }
  for (const [name, keys] of Object.entries(update.remove ?? {})) {
    for (const key of keys) tables[name].delete(key);
  }
  if (update.set || update.remove) changes++;
}

export function clear() {
  for (const table of Object.values(tables)) table.clear();
  changes++;
}

// now returns the time on the clock of wardenctl, which may run on another host behind SSH.
export const now = () => Date.now() + clockOffset;

export const cluster = () => tables.cluster.get('cluster');

// rowsOf returns the rows with these keys, by name. It leaves out keys that have no row.
export const rowsOf = (table, keys = []) => keys.map((key) => table.get(key)).filter(Boolean).sort(byName);

// derived returns a function that calls compute at most once for each change of the tables.
export function derived(compute) {
  let at = -1;
  let value;
  return () => {
    if (at !== changes) [at, value] = [changes, compute()];
    return value;
  };
}

// compare puts web-2 before web-10.
export const { compare } = new Intl.Collator('en', { numeric: true });

const byName = (a, b) => compare(a.name, b.name) || compare(a.key, b.key);
const sorted = (table, order) => derived(() => [...table.values()].sort(order));

export const zones = sorted(tables.zones, byName);
export const nodes = sorted(tables.nodes, (a, b) => compare(a.role, b.role) || byName(a, b));
export const services = sorted(tables.services, byName);
export const volumes = sorted(tables.volumes, byName);
export const findings = sorted(tables.findings, (a, b) => a.order - b.order || compare(a.text, b.text));
export const expiries = sorted(tables.expiries, (a, b) => a.expires - b.expires || byName(a, b));
export const secrets = sorted(tables.secrets, (a, b) => a.changed - b.changed || byName(a, b));
export const audit = sorted(tables.audit, (a, b) => b.number - a.number);

// index returns a function from a key to the rows for which keysOf returns that key.
function index(rows, keysOf) {
  const all = derived(() => {
    const found = new Map();
    for (const row of rows()) {
      for (const key of keysOf(row) ?? []) {
        if (!found.has(key)) found.set(key, []);
        found.get(key).push(row);
      }
    }
    return found;
  });
  return (key) => all().get(key) ?? [];
}

// The tasks are in the order of their services, and then of their slots.
const tasks = derived(() => {
  const groups = new Map(services().map((service) => [service.key, []]));
  const orphans = [];
  tables.tasks.forEach((task) => (groups.get(task.service) ?? orphans).push(task));
  return [...groups.values(), orphans].flatMap((group) => group.sort((a, b) => (a.slot ?? 0) - (b.slot ?? 0)));
});

export const nodesIn = index(nodes, (node) => [node.zone]);
export const tasksOn = index(tasks, (task) => [task.node ?? '']); // '' has the tasks without a node.
export const tasksOf = index(tasks, (task) => [task.service]);
export const secretsOn = index(secrets, (secret) => secret.nodes);
export const secretsOf = index(secrets, (secret) => secret.services);
export const volumesOf = index(volumes, (volume) => volume.services);
export const membersOf = index(services, (service) => service.networks);
export const findingsAbout = index(findings, (finding) => [finding.node, finding.service].filter(Boolean));

export const problems = derived(() => findings().filter((finding) => finding.level === 'unwell'));
export const warnings = derived(() => findings().filter((finding) => finding.level === 'warning'));
