import type { Silence } from '../../api/alerts';
import { path, remove } from '../../api/client';
import type { Alert } from '../../api/cluster';
import { session } from '../../lib/session.svelte';

/** maySilence takes an alert or a silence. Those of the cluster have no namespace, or "*". */
export function maySilence({ Namespace, NodeID, Kind }: Partial<Silence>): boolean {
  if (Namespace && Namespace !== '*') {
    return session.may(Namespace, 'submit-job');
  }
  const isAboutNodes = Boolean(NodeID) || Kind === 'node_down';
  return session.mayOn('Operator', 'write') || (isAboutNodes && session.mayOn('Node', 'write'));
}

export async function unsilence(silences: Silence[]): Promise<string> {
  await Promise.all(silences.map(({ ID }) => remove(path`/v1/alerts/silence/${ID}`)));
  return 'The silence is removed.';
}

export function kindOf({ Kind }: { Kind?: string }): string {
  return Kind?.replaceAll('_', ' ') ?? '';
}

/** isFor reports whether a silence was made for an alert, or for an earlier one like it. */
export function isFor(silence: Silence, { ID, Kind, Namespace, JobID, NodeID }: Alert): boolean {
  const scope = (parts: (string | undefined)[]) => parts.map((part) => part ?? '').join(' ');
  const own = scope([Kind, Namespace || '*', JobID, JobID ? '' : NodeID]);
  return silence.AlertID === ID || own === scope([silence.Kind, silence.Namespace, silence.JobID, silence.NodeID]);
}
