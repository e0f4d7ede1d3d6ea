<script lang="ts">
  import { FlaskConical } from 'lucide';
  import { ApiError, get, path, url } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import type { Node } from '../../api/nodes';
  import { sentence, shortID } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Tabs from '../../ui/Tabs.svelte';
  import Time from '../../ui/Time.svelte';
  import Story from '../timeline/Story.svelte';
  import Attributes from './Attributes.svelte';
  import DrainProgress from './DrainProgress.svelte';
  import NodeActions from './NodeActions.svelte';
  import NodeOverview from './NodeOverview.svelte';

  let { id, tab }: { id: string; tab: string } = $props();

  async function load(address: string, signal: AbortSignal): Promise<{ row: NodeRow; node: Node }> {
    const [row] = await get<NodeRow[]>(address, { signal });
    if (!row) {
      throw new ApiError(404, 'The cluster has no node with this id. It may have been purged.');
    }
    return { row, node: await get<Node>(path`/v1/node/${id}`, { signal }) };
  }

  const found = query(() => url('/v1/standing/nodes', { node: id }), { topics: ['Node', 'Allocation'], load });
  const row = $derived(found.data?.row);
  const current = $derived(['attributes', 'timeline'].includes(tab) ? tab : '');
  const tabs = [
    { id: '', label: 'Overview' },
    { id: 'timeline', label: 'Timeline' },
    { id: 'attributes', label: 'Attributes' },
  ];
</script>

<Page title={row?.Name ?? `Node ${shortID(id)}`} trail={[{ label: 'Nodes', href: '/ui/clients' }]}>
  {#snippet badges()}
    {#if row}<Status word={row.Standing.Word} />{/if}
  {/snippet}
  {#snippet actions()}
    {#if row?.Status === 'ready'}
      <Button label="What if it fails?" icon={FlaskConical} href={links.whatIf({ lose: id })} />
    {/if}
    {#if row && session.mayOn('Node', 'write')}<NodeActions {row} />{/if}
  {/snippet}

  <Loaded query={found} what="this node">
    {#snippet children({ row, node })}
      {#if row.Status !== 'ready'}
        <Notice tone={row.Status === 'down' ? 'bad' : 'warn'} title="This node is {row.Status}">
          {sentence(row.Standing.Cause)}
        </Notice>
      {:else if row.Standing.Cause}
        <Notice tone="warn" title="Not everything works on this node">{sentence(row.Standing.Cause)}</Notice>
      {/if}
      {#if node.DrainStrategy}
        <DrainProgress {row} drain={node.DrainStrategy} />
      {:else if row.SchedulingEligibility === 'ineligible'}
        <Notice title="Closed to new work">
          {#if node.LastDrain?.Status === 'complete' && row.Allocs === 0}
            Its drain was complete <Time at={node.LastDrain.UpdatedAt} />, and nothing runs on it.
          {:else}
            What runs here goes on, but nothing new is placed.
          {/if}
        </Notice>
      {/if}
      <Tabs {tabs} {current} href={(to) => links.node(id, to)} />
      {#if current === 'timeline'}
        <Story scope={{ node: row.Name }} />
      {:else if current}
        <Attributes {node} />
      {:else}
        <NodeOverview {row} {node} />
      {/if}
    {/snippet}
  </Loaded>
</Page>
