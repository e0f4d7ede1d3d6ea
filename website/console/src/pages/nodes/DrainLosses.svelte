<!-- @component What the databases whose primary is on a node lose when a drain makes their replicas take over. -->
<script lang="ts">
  import type { Database } from '../../api/apps';
  import { get, path, url } from '../../api/client';
  import { query } from '../../lib/query.svelte';
  import Notice from '../../ui/Notice.svelte';

  let { node, shown = $bindable() }: { node: string; shown: boolean } = $props();
  const losses = query(() => url('/v1/databases', { namespace: '*' }), {
    async load(address) {
      const databases = await get<Database[]>(address);
      const texts = await Promise.all(databases.filter((each) => each.Replication?.Primary === node).map(lossOf));
      return texts.filter(Boolean);
    },
  });

  $effect(() => {
    shown = (losses.data ?? []).length > 0;
  });

  async function lossOf({ Name, Namespace }: Database): Promise<string> {
    try {
      const lost = await get<string[]>(url(path`/v1/database/${Name}/unreplicated`, { namespace: Namespace }));
      return lost.length > 0 ? `${Name} switches to its replica, and loses ${lost.join(', ')}.` : '';
    } catch {
      return `${Name} switches to its replica, and loses the rows of any unlogged tables. Whether it has some is unknown.`;
    }
  }
</script>

{#each losses.data ?? [] as text (text)}
  <Notice tone="bad">{text}</Notice>
{/each}
