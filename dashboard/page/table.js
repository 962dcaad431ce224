import { blocks } from './blocks.js';
import { h } from './dom.js';

// table describes a table of any length. A column is { title, cell, width }: cell returns the
// content for a row, and width is 'narrow', 'medium', 'wide' or absent for a share of the rest. The
// first column names the row. In a narrow window, each row becomes a card with the titles.
export function table(label, rows, columns) {
  const draw = (row, i) => h('tr', { key: row.key, 'aria-rowindex': i + 2 },
    columns.map(({ title, cell }, column) => (column
      ? h('td', { 'data-title': title }, h('div', cell(row)))
      : h('th', { scope: 'row' }, cell(row)))));
  const filler = h('tr', { 'aria-hidden': 'true' }, h('td', { colspan: columns.length }));

  return h('table.rows', { 'aria-label': label, 'aria-rowcount': rows.length + 1 },
    h('thead', h('tr', { 'aria-rowindex': 1 },
      columns.map(({ title, width }) => h('th', { scope: 'col', class: width }, title)))),
    blocks({ name: label, selector: 'tbody', items: rows, draw, itemHeight: 60, filler }));
}
