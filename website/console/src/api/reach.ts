import { query } from '../lib/query.svelte';
import { url } from './client';

/** Who can connect to a task, or at a node's port or a host name. */
export interface Reach {
  Task?: string;
  At?: string;
  Who: string;
}

const words: Record<string, string> = {
  app: 'its app',
  namespace: 'its namespace and the nodes',
  closed: 'its namespace',
  cluster: 'the whole cluster',
  machines: 'programs on the node',
  network: 'its host network',
  unfiltered: 'whom the machine’s firewall admits',
  policy: 'whom its network policy admits',
  everybody: 'everybody',
};

export const whoIs = (reach: Reach) => words[reach.Who] ?? reach.Who;

/** Reads who reaches an instance. */
export function readReach(instance: () => { ID: string; Namespace: string } | false | undefined): { readonly all: Reach[] } {
  const list = query<{ Reach?: Reach[] }[]>(() => {
    const row = instance();
    return row && url('/v1/allocations', { namespace: row.Namespace, prefix: row.ID, reach: 'true', task_states: 'false' });
  });
  return {
    get all() {
      return list.data?.[0]?.Reach ?? [];
    },
  };
}
