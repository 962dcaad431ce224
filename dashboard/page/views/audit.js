// The newest records of the audit log.

import { h } from '../dom.js';
import { audit, cluster } from '../model.js';
import { empty, limits, muted, name, noMatch, note, several, status, when } from '../parts.js';
import { table } from '../table.js';
import { capital, count, date } from '../words.js';

export function auditView({ filter, matches }) {
  const rows = audit().filter((row) =>
    matches(row.actor, row.action, row.objects, row.refused && `refused ${row.refused}`, row.address));
  let nothing = filter ? noMatch(filter) : empty('audit', 'No records yet');
  if (cluster().limits?.audit && !audit().length) nothing = empty('lock', 'Your role does not show the audit log');
  return {
    title: 'Audit log',
    summary: ['The newest records. ', h('code', 'wardenctl audit ls'), ' searches the whole log.'],
    search: audit().length > 0 ? 'Filter by actor, action or object' : null,
    found: rows.length,
    body: [limits('audit'), h('div.panel', !rows.length ? nothing : table('Audit records', rows, [
      { title: 'Action', cell: action },
      { title: 'Objects', cell: objects },
      { title: 'Actor', cell: (row) => [name(row.actor), origin(row)] },
      { title: 'Result', width: 'narrow', cell: result },
      { title: 'Time', width: 'medium', cell: (row) => [when(row.time), note(date(row.time))] },
    ]))],
  };
}

const action = (row) =>
  [capital(row.action), note(`Record ${row.number}`, row.count > 1 && `, ${count(row.count, 'call')}`)];

// objects names equal objects once, with their number.
const objects = (row) => several([...Map.groupBy(row.objects ?? [], (text) => text)],
  ([text, { length }]) => h('span.object', name(text), length > 1 && muted(` × ${length}`)), { most: 3 });

const origin = ({ address, via }) =>
  (address || via) && note(address && ['from ', name(address), ' '], via && ['at ', name(via)]);

const result = ({ refused }) =>
  (refused ? [status({ tone: 'bad', text: 'Refused' }), note(refused)] : muted('Done'));
