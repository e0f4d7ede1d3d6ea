<!-- @component The links of one node, which tests them each time they are read. -->
<script lang="ts">
  import { Waypoints } from 'lucide';
  import { url } from '../../api/client';
  import type { Link, Links, NetworkNode } from '../../api/network';
  import { count, milliseconds, none, shortID } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';

  /** testable are the nodes that are ready and have joined. */
  let { nodes, testable, port }: { nodes: NetworkNode[]; testable: NetworkNode[]; port: number } = $props();

  const node = $derived(
    testable.length > 1 ? (testable.find((each) => each.ID === router.param('node')) ?? testable[0]) : undefined,
  );
  const measured = query<Links>(() => node && url('/v1/network/links', { node_id: node.ID }));
  const names = $derived(new Map(nodes.map((each) => [each.ID, each.Name])));
  const expected = $derived(new Set(testable.map((each) => each.ID)));
  const rows = $derived((measured.data?.Links ?? []).filter((link) => expected.has(link.NodeID)));
  const failing = $derived(rows.filter((link) => !link.RoundTrip));

  const nameOf = (id: string) => names.get(id) ?? shortID(id);
  const stateOf = (link: Link) => (link.RoundTrip ? 'healthy' : 'failing');
  const pathOf = (link: Link) => link.Problem || (link.Via ? `through ${nameOf(link.Via)}` : 'direct');
</script>

{#snippet status(link: Link)}<Status word={stateOf(link)} />{/snippet}
{#snippet handshake(link: Link)}<Time at={link.Handshake} />{/snippet}
{#snippet path(link: Link)}<span title={pathOf(link)}>{pathOf(link)}</span>{/snippet}

{#if node && failing.length > 0}
  <Notice tone="bad" title="{node.Name} does not reach {count(failing.length, 'node')}">
    A firewall is the usual cause: open UDP port {port} between the nodes, on the machines and at the provider.
  </Notice>
{/if}
<Card title="Links" flush>
  {#snippet actions()}
    {#if node}
      <select aria-label="Node" bind:value={() => node.ID, (id) => router.setParams({ node: id })}>
        {#each testable as each (each.ID)}<option value={each.ID}>From {each.Name}</option>{/each}
      </select>
    {/if}
  {/snippet}
  {#if node}
    <Loaded query={measured} what="the links">
      <Table
        label="Links of {node.Name}"
        {rows}
        key={(link) => link.NodeID}
        sortBy="To"
        columns={[
          { title: 'To', value: (link) => nameOf(link.NodeID) },
          { title: 'Status', value: stateOf, cell: status, width: 110 },
          { title: 'Path', value: pathOf, cell: path, wide: true },
          {
            title: 'Handshake',
            value: (link) => link.Handshake,
            cell: handshake,
            width: 130,
            right: true,
            muted: true,
            wide: true,
          },
          {
            title: 'Round trip',
            value: (link) => link.RoundTrip,
            text: (link) => (link.RoundTrip ? milliseconds(link.RoundTrip / 1e6) : none),
            width: 110,
            right: true,
          },
          {
            title: 'MTU',
            value: (link) => link.MTU,
            text: (link) => String(link.MTU || none),
            width: 80,
            right: true,
            wide: true,
          },
        ]}
      >
        {#snippet empty()}<Empty icon={Waypoints} title="{node.Name} has not learned of the other nodes yet" />{/snippet}
      </Table>
    </Loaded>
  {:else}
    <Empty icon={Waypoints} title="There is no link to test"><p>A link needs two ready nodes that have joined.</p></Empty>
  {/if}
</Card>
