// The entries of the navigation.
import {
  Archive,
  Bell,
  Box,
  Boxes,
  Container,
  Database,
  FlaskConical,
  FolderTree,
  Gauge,
  Globe,
  HardDrive,
  KeyRound,
  LayoutDashboard,
  LockKeyhole,
  Network,
  Server,
  ShipWheel,
  Trash2,
  Waypoints,
  type IconNode,
} from 'lucide';
import { session } from '../lib/session.svelte';

export interface Section {
  /** id is the first segment of the section's address. */
  id: string;
  label: string;
  icon: IconNode;
  group: string;
}

/** sections lists those that the token may see. */
export function sections(): Section[] {
  const anywhere = (...capabilities: string[]) => session.namespaces(...capabilities).length > 0;
  const jobs = anywhere('read-job');
  const nodes = session.mayOn('Node', 'read');
  const variables = Object.values(session.permissions?.Variables ?? {}).some((has) => has?.includes('list'));
  const all: [group: string, id: string, label: string, icon: IconNode, allowed: boolean][] = [
    ['', '', 'Overview', LayoutDashboard, true],
    ['', 'alerts', 'Alerts', Bell, jobs || nodes],
    ['Workloads', 'jobs', 'Applications', Boxes, jobs],
    ['Workloads', 'allocations', 'Instances', Box, jobs],
    ['Workloads', 'routes', 'Routes', Globe, jobs],
    ['Workloads', 'services', 'Services', Network, jobs],
    ['Workloads', 'storage', 'Volumes', Database, anywhere('host-volume-read', 'csi-list-volume')],
    ['Workloads', 'variables', 'Variables', LockKeyhole, variables],
    ['Workloads', 'objects', 'Kubernetes objects', ShipWheel, jobs],
    ['Workloads', 'trash', 'Trash', Trash2, jobs || variables],
    ['Machines', 'clients', 'Nodes', HardDrive, nodes],
    ['Machines', 'servers', 'Servers', Server, nodes],
    ['Machines', 'network', 'Network', Waypoints, nodes],
    ['Machines', 'images', 'Images', Container, nodes],
    ['Machines', 'backups', 'Backups', Archive, session.mayOn('Operator', 'read')],
    ['Machines', 'whatif', 'What if', FlaskConical, nodes],
    ['Access', 'namespaces', 'Namespaces', FolderTree, jobs],
    ['Access', 'quotas', 'Quotas', Gauge, session.mayOn('Quota', 'read')],
    ['Access', 'tokens', 'Tokens', KeyRound, session.management],
  ];
  return all.filter((entry) => entry[4]).map(([group, id, label, icon]) => ({ group, id, label, icon }));
}
