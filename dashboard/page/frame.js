// What surrounds every view: the navigation, the operator's name, the heading and the filter.

import { link } from './connection.js';
import { h, patch, visible } from './dom.js';
import { icon } from './icons.js';
import { linkBanner, linkStatus } from './link.js';
import { cluster, problems } from './model.js';
import { name, several, unseen } from './parts.js';
import { href } from './route.js';
import { VIEWS } from './views.js';
import { count, number } from './words.js';

const part = (id) => document.getElementById(id);

export function drawFrame(view, page, at) {
  const known = cluster();
  document.body.classList.toggle('bare', !known);
  document.body.classList.toggle('old', link.state !== 'live');
  document.title = visible([page.title, known?.source, 'Warden'].filter(Boolean).join(' · '));

  patch(part('link'), linkStatus());
  patch(part('nav'), known && navigation(view));
  patch(part('who'), known && caller(known));
  patch(part('banner'), known && linkBanner());
  patch(part('title'),
    known && at.id && h('a.back', { href: href(view.name) }, icon('arrow'), view.label),
    h('div.line', h('h1', { tabindex: -1 }, name(page.title)), page.badge),
    page.summary && h('p.muted', page.summary));

  patch(part('found'), page.search && at.filter && count(page.found, 'result'));
  part('search').hidden = !page.search;
  part('filter').placeholder = part('filter').ariaLabel = page.search ?? '';
}

function navigation(current) {
  const { length } = problems();
  const alarm = length > 0 && [
    h('span.alarm', { 'aria-hidden': 'true' }, number(length)),
    unseen(`, ${count(length, 'problem')}`),
  ];
  return [...Map.groupBy(VIEWS, (view) => view.group)].map(([group, views]) => [
    h('p.group', group),
    views.map((view) => h('a', { href: href(view.name), 'aria-current': view === current && 'page' },
      icon(view.name), view.label, view.name === 'overview' && alarm)),
  ]);
}

function caller({ caller: who = '', grants = [], source = '', manager }) {
  return [
    h('p.strong', icon('person'), unseen('Signed in as '), name(who)),
    several(grants, name, { most: 3, none: 'Full access' }),
    h('p.source', { title: source }, manager && [name(manager), ' via '], name(source)),
  ];
}
