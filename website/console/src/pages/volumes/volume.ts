// Host, NFS and CSI volumes in one form.
import { get, path, url } from '../../api/client';
import type { CSIVolume, HostVolume, Move, StoredVolume } from '../../api/volumes';
import { megabyte, percent } from '../../lib/format';
import { links } from '../../lib/links';
import { query, type Query } from '../../lib/query.svelte';
import { session } from '../../lib/session.svelte';
import { toneOf, type Tone } from '../../lib/tone';

export interface Volume extends StoredVolume {
  kind: 'host' | 'NFS' | 'CSI';
  /** place is a node, an export or a plugin. */
  place: string;
  size: number;
  /** ownsData is true if deleting the volume destroys its data. */
  ownsData: boolean;
  host?: HostVolume;
  csi?: CSIVolume;
}

export const hostReaders = () => session.namespaces('host-volume-read');
export const csiReaders = () => session.namespaces('csi-list-volume', 'csi-read-volume', 'csi-write-volume', 'csi-mount-volume');

function ofHost(host: HostVolume): Volume {
  return {
    ...host,
    kind: 'host',
    place: host.NodeName,
    size: host.SizeMB ? host.SizeMB * megabyte : host.CapacityBytes,
    ownsData: host.PluginID !== '' && !host.Static,
    host,
  };
}

// Jobs name a CSI volume by its id.
function ofCSI(csi: CSIVolume): Volume {
  const isNFS = csi.PluginID === 'steppe-nfs';
  return {
    ...csi,
    Name: csi.ID,
    kind: isNFS ? 'NFS' : 'CSI',
    place: isNFS ? csi.ExternalID : csi.PluginID,
    size: csi.Capacity,
    ownsData: !isNFS,
    csi,
  };
}

export async function listVolumes(address: string, signal: AbortSignal): Promise<Volume[]> {
  const list = <T>(type: string) => get<T[]>(url(address, { type, namespace: '*' }), { signal });
  const [host, csi] = await Promise.all([
    hostReaders().length > 0 ? list<HostVolume>('host') : [],
    csiReaders().length > 0 ? list<CSIVolume>('csi') : [],
  ]);
  return [...host.map(ofHost), ...csi.map(ofCSI)];
}

export function routeOf(volume: Volume): string {
  return volume.host ? path`/v1/volume/host/${volume.ID}` : path`/v1/volume/csi/${volume.ID}`;
}

/** hostRoute is the address of an operation on a host volume. */
export function hostRoute({ ID, Namespace }: HostVolume, operation: 'set' | 'move' | 'promote'): string {
  return url(path`/v1/volume/host/${ID}/${operation}`, { namespace: Namespace });
}

export function pageOf({ ID, Namespace, csi }: Pick<Volume, 'ID' | 'Namespace' | 'csi'>): string {
  return path`/ui/storage/volumes/${csi ? 'csi' : 'dynamic'}/${ID}@${Namespace}`;
}

/** hostVolumes reads those that the token may see. They have no events, so it reads often while busy is true. */
export function hostVolumes(busy = () => false): Query<HostVolume[]> {
  return query(() => hostReaders().length > 0 && url('/v1/volumes', { type: 'host', namespace: '*' }), { busy });
}

/** sourceOf is the same for the volumes that the instances of one process each have for themselves. */
export const sourceOf = (name: string) => name.replace(/\[\d+\]$/, '');

export const isManaged = (host: HostVolume) => host.PluginID === 'mkdir';
export const isBackedUp = (host: HostVolume) => host.Policy?.Backup ?? isManaged(host);
export const isUnderWay = (move: Move | undefined) => move?.Phase === 'copying' || move?.Phase === 'stopping';

/** canMove is false also for the empty volumes that tie a Compose service to the node with its paths. */
export const canMove = (host: HostVolume) => isManaged(host) && !host.Name.startsWith('node.path');

/** isChanging is true while a volume moves, is restored, or gets its first standby. */
export function isChanging({ host }: Volume): boolean {
  const awaitsStandby = host?.Policy?.Standby && !host.Standby?.At && !host.Standby?.Problem;
  return Boolean(host?.Closed || isUnderWay(host?.Move) || awaitsStandby);
}

export function stateOf({ State, host, csi }: Volume): { word: string; tone: Tone } {
  if (host?.Closed === 'restoring') {
    return { word: 'restoring', tone: 'busy' };
  }
  if (host?.Move && isUnderWay(host.Move)) {
    const { Phase, Copied = 0, Size, Problem } = host.Move;
    return { word: Phase === 'copying' && Size ? `moving ${percent(Copied, Size)}` : 'moving', tone: Problem ? 'warn' : 'busy' };
  }
  return { word: State, tone: csi?.Problem || State === 'unavailable' ? 'warn' : toneOf(State) };
}

/** mayChangePolicy is false for everybody if a job's volume block has the settings. */
export const mayChangePolicy = (host: HostVolume) => !host.Policy?.SetBy && session.may(host.Namespace, 'host-volume-create');

/** mayOwnPath is about what Steppe did not make, and whose path so was somebody's choice. */
export const mayOwnPath = (host: HostVolume) => host.PluginID !== '' || session.may(host.Namespace, 'host-volume-register');

export function mayReplaceData(host: HostVolume): boolean {
  return mayOwnPath(host) && ['host-volume-create', 'host-volume-delete'].every((needed) => session.may(host.Namespace, needed));
}

export const nodePage = (id: string) => (session.mayOn('Node', 'read') ? links.node(id) : undefined);

/** mayReadWhole is false for a token that may only list CSI volumes. */
export function mayReadWhole({ host, Namespace }: Volume): boolean {
  return host !== undefined || session.may(Namespace, 'csi-read-volume', 'csi-write-volume', 'csi-mount-volume');
}
