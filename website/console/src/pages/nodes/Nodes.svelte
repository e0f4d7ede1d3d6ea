<script lang="ts">
  import { HardDrive } from 'lucide';
  import { url } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import type { NodeUsage } from '../../api/usage';
  import { byStatus, narrowed, type ListFilter } from '../../lib/filters';
  import { compareNames, count, megabyte, megabytes, megahertz } from '../../lib/format';
  import { links } from '../../lib/links';
  import { nodeRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Meter from '../../ui/Meter.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import JoinButton from './JoinButton.svelte';
  import RebootWindow from './RebootWindow.svelte';

  const allowed = $derived(session.mayOn('Node', 'read'));
  const nodes = nodeRows();
  const usage = query<NodeUsage[]>(() => allowed && url('/v1/usage/nodes', { since: '1m', points: 1 }), { minor: true });
  const used = $derived(new Map(usage.stale ? [] : usage.data?.map((node) => [node.ID, node.Now])));
  const usedOn = (node: NodeRow) => (node.Status === 'ready' ? used.get(node.ID) : undefined);
  const filters: ListFilter<NodeRow>[] = [
    byStatus,
    { param: 'datacenter', label: 'Datacenter', all: 'Any datacenter', of: (node) => node.Datacenter },
    { param: 'pool', label: 'Pool', all: 'Any pool', of: (node) => node.NodePool },
    { param: 'class', label: 'Class', all: 'Any class', of: (node) => node.NodeClass },
    { param: 'version', label: 'Version', all: 'Any version', of: (node) => node.Version },
  ];
  const all = $derived((nodes.data ?? []).toSorted((a, b) => compareNames(a.Name, b.Name)));
  const rows = $derived(narrowed(all, filters, (node) => [node.Name, node.ID, node.Address]));
  const placeOf = (node: NodeRow) => (node.NodePool === 'default' ? node.Datacenter : `${node.Datacenter}, ${node.NodePool}`);
</script>

{#snippet name(node: NodeRow)}
  <a href={links.node(node.ID)} title={node.Name}>{node.Name}</a>
  <span class="mono muted wide">{node.Address}</span>
{/snippet}

{#snippet status(node: NodeRow)}
  <Status word={node.Standing.Word} tone={node.Standing.Word === 'ready' && node.Standing.Cause ? 'warn' : undefined} />
  <span class="muted" title={node.Standing.Cause}>{node.Standing.Cause}</span>
{/snippet}

{#snippet cpu(node: NodeRow)}
  <Meter compact label="CPU" total={node.CPU.Total} reserved={node.CPU.Reserved} used={usedOn(node)?.CPU} format={megahertz} />
{/snippet}

{#snippet memory(node: NodeRow)}
  {const bytes = $derived(usedOn(node)?.Memory)}
  <Meter
    compact
    label="Memory"
    total={node.Memory.Total}
    reserved={node.Memory.Reserved}
    used={bytes && bytes / megabyte}
    format={megabytes}
  />
{/snippet}

<Page title="Nodes" lead="The machines that run your apps. Light bars show what is reserved, solid ones what is in use.">
  {#snippet actions()}<JoinButton />{/snippet}

  {#if allowed}
    <FilterBar search="Search by name or address" {all} {filters} summary={count(rows.length, 'node')} />
    <Card flush>
      <Loaded query={nodes} what="the nodes">
        <Table
          label="Nodes"
          {rows}
          key={(node) => node.ID}
          sortBy="Name"
          presorted
          columns={[
            { title: 'Name', value: (node) => node.Name, cell: name },
            { title: 'Status', value: (node) => node.Standing.Word, cell: status },
            { title: 'Location', value: placeOf, width: 130, muted: true, wide: true },
            { title: 'CPU reserved', value: ({ CPU }) => CPU.Reserved / (CPU.Total || 1), cell: cpu, width: 170, wide: true },
            {
              title: 'Memory reserved',
              value: ({ Memory }) => Memory.Reserved / (Memory.Total || 1),
              cell: memory,
              width: 170,
              wide: true,
            },
            { title: 'Instances', value: (node) => node.Allocs, width: 100, right: true },
          ]}
        >
          {#snippet empty()}
            {#if all.length > 0}
              <NoMatch noun="node" />
            {:else}
              <Empty icon={HardDrive} title="No node has joined">
                <p>Apps need a node to run on. This prints the line to run on a new machine:</p>
                <Code text="steppe join-token create" />
              </Empty>
            {/if}
          {/snippet}
        </Table>
      </Loaded>
    </Card>
    <RebootWindow />
  {:else}
    <Forbidden what="the nodes" />
  {/if}
</Page>
