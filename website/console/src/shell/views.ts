// Which view an address leads to. Frame shows the overview without this module.
import type { Component } from 'svelte';
import { links, parseScoped } from '../lib/links';
import Alerts from '../pages/alerts/Alerts.svelte';
import AppPage from '../pages/apps/AppPage.svelte';
import Apps from '../pages/apps/Apps.svelte';
import Backups from '../pages/backups/Backups.svelte';
import Builds from '../pages/builds/Builds.svelte';
import Images from '../pages/images/Images.svelte';
import Instance from '../pages/instances/Instance.svelte';
import Instances from '../pages/instances/Instances.svelte';
import Evaluation from '../pages/jobs/Evaluation.svelte';
import Job from '../pages/jobs/Job.svelte';
import Jobs from '../pages/jobs/Jobs.svelte';
import Network from '../pages/network/Network.svelte';
import Join from '../pages/nodes/Join.svelte';
import Node from '../pages/nodes/Node.svelte';
import Nodes from '../pages/nodes/Nodes.svelte';
import Servers from '../pages/nodes/Servers.svelte';
import ObjectPage from '../pages/objects/ObjectPage.svelte';
import Objects from '../pages/objects/Objects.svelte';
import Operations from '../pages/operations/Operations.svelte';
import Overview from '../pages/overview/Overview.svelte';
import Routes from '../pages/routes/Routes.svelte';
import Run from '../pages/run/Run.svelte';
import Service from '../pages/services/Service.svelte';
import Services from '../pages/services/Services.svelte';
import Setup from '../pages/setup/Setup.svelte';
import Namespaces from '../pages/tenants/Namespaces.svelte';
import Quotas from '../pages/tenants/Quotas.svelte';
import Audit from '../pages/timeline/Audit.svelte';
import TimelinePage from '../pages/timeline/TimelinePage.svelte';
import Tokens from '../pages/tokens/Tokens.svelte';
import Trash from '../pages/trash/Trash.svelte';
import Variable from '../pages/variables/Variable.svelte';
import Variables from '../pages/variables/Variables.svelte';
import VolumePage from '../pages/volumes/VolumePage.svelte';
import Volumes from '../pages/volumes/Volumes.svelte';
import WhatIf from '../pages/whatif/WhatIf.svelte';
import Moved from './Moved.svelte';
import NotFound from './NotFound.svelte';

export { default as HoldBanner } from '../pages/backups/HoldBanner.svelte';

export interface View {
  /** section is the entry of the navigation that the view belongs to. */
  section: string;
  /** key changes when the view shows another object, but not with its tab. */
  key: string;
  component: Component<Record<string, unknown>>;
  props: Record<string, unknown>;
}

function view<P extends Record<string, unknown>>(section: string, component: Component<P>, props: P): View {
  return { section, key: JSON.stringify([section, { ...props, tab: '' }]), component: component as View['component'], props };
}

// These views take nothing from the path, or ignore its rest.
const plain: Record<string, [section: string, component: Component]> = {
  alerts: ['alerts', Alerts],
  timeline: ['timeline', TimelinePage],
  operations: ['operations', Operations],
  audit: ['audit', Audit],
  apps: ['apps', Apps],
  jobs: ['jobs', Jobs],
  run: ['apps', Run],
  evaluations: ['jobs', Evaluation],
  allocations: ['allocations', Instances],
  builds: ['builds', Builds],
  routes: ['routes', Routes],
  services: ['services', Services],
  objects: ['objects', Objects],
  trash: ['trash', Trash],
  clients: ['clients', Nodes],
  topology: ['clients', Nodes],
  join: ['clients', Join],
  servers: ['servers', Servers],
  network: ['network', Network],
  images: ['images', Images],
  backups: ['backups', Backups],
  whatif: ['whatif', WhatIf],
  namespaces: ['namespaces', Namespaces],
  quotas: ['quotas', Quotas],
  setup: ['setup', Setup],
  tokens: ['tokens', Tokens],
  administration: ['tokens', Tokens],
  settings: ['', Overview],
};

/** viewOf takes the segments below /ui. namespace is for addresses that have it as a parameter. */
export function viewOf([first = '', ...rest]: string[], namespace: string): View {
  const [id = '', tab = ''] = rest;
  if (first === 'apps' && id) {
    return view(first, AppPage, { ...parseScoped(id, namespace), tab });
  }
  if (first === 'jobs' && id) {
    return id === 'run' ? view('apps', Run, {}) : view('jobs', Job, { ...jobOf(rest, namespace) });
  }
  if (first === 'projects' && id) {
    const app = parseScoped(id, namespace);
    return view('apps', Moved, { to: links.app(app.namespace, app.name, tab) });
  }
  if (first === 'allocations' && id) {
    return view(first, Instance, { id, tab });
  }
  if (first === 'clients' && id) {
    return view(first, Node, { id, tab });
  }
  if (first === 'services' && id) {
    return view(first, Service, { ...parseScoped(id, namespace) });
  }
  if (first === 'objects' && rest[1]) {
    const [kind = '', ...group] = id.split('.');
    return view(first, ObjectPage, { kind, group: group.join('.'), ...parseScoped(rest[1], namespace) });
  }
  if (first === 'variables') {
    const path = rest.slice(1).join('/');
    return id === 'var' ? view(first, Variable, { ...parseScoped(path, namespace) }) : view(first, Variables, { prefix: path });
  }
  if (first === 'storage' || first === 'csi') {
    // The ids of CSI volumes are unique only within a namespace, which follows the id in the address.
    const volume = parseScoped(rest.at(-1) ?? '', '*');
    return rest.length > 1
      ? view('storage', VolumePage, { id: volume.name, namespace: volume.namespace })
      : view('storage', Volumes, {});
  }
  const found = Object.hasOwn(plain, first) ? plain[first] : undefined;
  return found ? view(...found, {}) : view('none', NotFound, {});
}

/** jobOf reads JOB@NAMESPACE/TAB. The slash in the id of a launch need not be escaped. */
function jobOf(segments: string[], namespace: string): { name: string; namespace: string; tab: string } {
  const end =
    Math.max(
      0,
      segments.findIndex((segment) => segment.includes('@')),
    ) + 1;
  return { ...parseScoped(segments.slice(0, end).join('/'), namespace), tab: segments[end] ?? '' };
}
