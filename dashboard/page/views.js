// The list of views. A view's draw function gets { id, filter, matches } from the URL's fragment
// and returns a page:
//
//   title    the heading
//   badge    a status beside the heading
//   summary  a sentence below the heading
//   search   the label of the filter, if the page has one
//   found    the number of entries that the filter leaves
//   body     the content

import { auditView } from './views/audit.js';
import { expiryView } from './views/expiry.js';
import { nodeView } from './views/node.js';
import { nodesView } from './views/nodes.js';
import { overview } from './views/overview.js';
import { reachView } from './views/reach.js';
import { secretView, secretsView } from './views/secrets.js';
import { serviceView } from './views/service.js';
import { servicesView } from './views/services.js';
import { stackView, stacksView } from './views/stacks.js';
import { targetsView, theftView } from './views/theft.js';
import { volumesView } from './views/volumes.js';

const either = (all, one) => (at) => (at.id ? one(at) : all(at));

export const VIEWS = [
  { group: 'Cluster', name: 'overview', label: 'Overview', draw: overview },
  { group: 'Cluster', name: 'nodes', label: 'Nodes', draw: either(nodesView, nodeView) },
  { group: 'Cluster', name: 'services', label: 'Services', draw: either(servicesView, serviceView) },
  { group: 'Cluster', name: 'stacks', label: 'Stacks', draw: either(stacksView, stackView) },
  { group: 'Cluster', name: 'volumes', label: 'Volumes', draw: volumesView },
  { group: 'Security', name: 'expiry', label: 'Certificates', draw: expiryView },
  { group: 'Security', name: 'secrets', label: 'Secrets', draw: either(secretsView, secretView) },
  { group: 'Security', name: 'theft', label: 'Exposure', draw: either(targetsView, theftView) },
  { group: 'Security', name: 'reach', label: 'Reachability', draw: reachView },
  { group: 'Security', name: 'audit', label: 'Audit log', draw: auditView },
];

export const viewNamed = (name) => VIEWS.find((view) => view.name === name) ?? VIEWS[0];
