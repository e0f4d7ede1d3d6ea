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
  Hammer,
  HardDrive,
  History,
  KeyRound,
  Layers,
  LayoutDashboard,
  ListChecks,
  LockKeyhole,
  Network,
  ScrollText,
  Server,
  Settings2,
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
  /** A section with a group is folded under Cluster. */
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
    ['', 'apps', 'Apps', Boxes, jobs],
    ['', 'routes', 'Routes', Globe, jobs],
    ['', 'backups', 'Backups', Archive, session.mayOn('Operator', 'read')],
    ['', 'alerts', 'Alerts', Bell, jobs || nodes],
    ['', 'timeline', 'Timeline', History, jobs || nodes],
    ['', 'trash', 'Trash', Trash2, jobs || variables],
    ['Machines', 'clients', 'Nodes', HardDrive, nodes],
    ['Machines', 'servers', 'Servers', Server, nodes],
    ['Machines', 'network', 'Network', Waypoints, nodes],
    ['Machines', 'images', 'Images', Container, nodes],
    ['Machines', 'whatif', 'What if', FlaskConical, nodes],
    ['Access', 'tokens', 'People and tokens', KeyRound, session.management],
    ['Access', 'audit', 'Audit log', ScrollText, session.management],
    ['Access', 'namespaces', 'Namespaces', FolderTree, jobs],
    ['Access', 'quotas', 'Quotas', Gauge, session.seesQuotas],
    ['Inventory', 'setup', 'Setup', Settings2, jobs],
    ['Inventory', 'operations', 'Operations', ListChecks, jobs],
    ['Inventory', 'builds', 'Builds', Hammer, jobs],
    ['Inventory', 'jobs', 'Jobs', Layers, jobs],
    ['Inventory', 'allocations', 'Instances', Box, jobs],
    ['Inventory', 'services', 'Services', Network, jobs],
    ['Inventory', 'storage', 'Volumes', Database, anywhere('host-volume-read', 'csi-list-volume')],
    ['Inventory', 'variables', 'Stored variables', LockKeyhole, variables],
    ['Inventory', 'objects', 'Kubernetes objects', ShipWheel, jobs],
  ];
  return all.filter((entry) => entry[4]).map(([group, id, label, icon]) => ({ group, id, label, icon }));
}
