<!-- @component How much of the ready nodes is reserved and used, in all and on the fullest ones. -->
<script lang="ts">
  import { HardDrive } from 'lucide';
  import { url } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import { total, type NodeUsage } from '../../api/usage';
  import { count, megabyte, megabytes, megahertz } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query, type Query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Meter from '../../ui/Meter.svelte';

  let { nodes }: { nodes: Query<NodeRow[]> } = $props();
  const mostShown = 6;
  const usage = query<NodeUsage[]>(() => url('/v1/usage/nodes', { sum: true }), { minor: true });
  const ready = $derived((nodes.data ?? []).filter((node) => node.Status === 'ready'));
  const now = $derived(usage.stale ? [] : (usage.data ?? []).map((node) => node.Now));
  const usedMemory = $derived(total(now, 'Memory'));
  const fullness = (node: NodeRow) => node.Memory.Reserved / (node.Memory.Total || 1);
  const fullest = $derived(ready.toSorted((a, b) => fullness(b) - fullness(a)).slice(0, mostShown));

  function sum(resource: 'CPU' | 'Memory' | 'Disk'): { total: number; reserved: number } {
    return {
      total: ready.reduce((all, node) => all + node[resource].Total, 0),
      reserved: ready.reduce((all, node) => all + node[resource].Reserved, 0),
    };
  }
</script>

<Card title="Capacity">
  {#snippet actions()}<a class="small" href="/ui/clients">{count(ready.length, 'node')}</a>{/snippet}
  <Loaded query={nodes} what="the nodes">
    {#if ready.length === 0}
      <Empty icon={HardDrive} title="No node is ready">
        {#if session.management}<Button label="Add a machine" href="/ui/join" />{/if}
      </Empty>
    {:else}
      <Meter label="CPU" {...sum('CPU')} used={total(now, 'CPU')} format={megahertz} />
      <Meter label="Memory" {...sum('Memory')} used={usedMemory && usedMemory / megabyte} format={megabytes} />
      <Meter label="Disk" {...sum('Disk')} format={megabytes} />
      {#if ready.length > 1}
        <div class="stack tight nodes">
          <h3 class="small muted">Reserved memory{ready.length > mostShown ? ' of the fullest nodes' : ' by node'}</h3>
          {#each fullest as node (node.ID)}
            <div class="node">
              <a class="truncate" href={links.node(node.ID)} title={node.Name}>{node.Name}</a>
              <Meter label="Memory" total={node.Memory.Total} reserved={node.Memory.Reserved} format={megabytes} compact />
            </div>
          {/each}
        </div>
        <Button label="What if {fullest[0]?.Name} failed?" href={links.whatIf({ lose: fullest[0]?.ID })} />
      {/if}
    {/if}
  </Loaded>
</Card>

<style>
  .nodes {
    padding-top: var(--s4);
    border-top: 1px solid var(--line);
  }

  h3 {
    font-weight: 500;
  }

  .node {
    display: grid;
    grid-template-columns: 30% 1fr;
    align-items: center;
    gap: var(--s2);
  }
</style>
