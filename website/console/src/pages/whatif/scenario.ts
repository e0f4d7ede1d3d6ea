// A scenario lives in the address, so that it can be shared: lose and drain list nodes, job, group and count scale
// a group, and add and like add copies of a node.
import type { Scenario } from '../../api/insight';
import { parseScoped } from '../../lib/links';
import { router } from '../../lib/router.svelte';

export type Removal = 'lose' | 'drain';

const hour = 3600e9;

export function removed(how: Removal): string[] {
  return router.param(how).split(',').filter(Boolean);
}

/** toggle takes a node away, or brings it back. A node may be listed by its id or by its name. */
export function toggle(how: Removal, node: { id: string; name: string }): void {
  const others = (list: string[]) => list.filter((entry) => entry !== node.id && entry !== node.name);
  const lists = { lose: others(removed('lose')), drain: others(removed('drain')) };
  if (lists[how].length === removed(how).length) {
    lists[how].push(node.id);
  }
  router.setParams({ lose: lists.lose.join(), drain: lists.drain.join() });
}

/** scenario is undefined while the address asks nothing. */
export function scenario(): Scenario | undefined {
  const job = parseScoped(router.param('job'));
  const scales = job.name !== '' && router.param('count') !== '';
  const added = Math.round(Number(router.param('add')));
  const all = {
    Lose: removed('lose').map((Node) => ({ Node })),
    Drain: removed('drain').map((Node) => ({ Node, Deadline: hour })),
    Add: added > 0 && router.param('like') ? [{ Count: added, Like: { Node: router.param('like') } }] : [],
    Scale: scales
      ? [
          {
            Namespace: job.namespace,
            JobID: job.name,
            Group: router.param('group'),
            Count: Math.round(Number(router.param('count'))),
          },
        ]
      : [],
  };
  return Object.values(all).some((list) => list.length > 0) ? all : undefined;
}
