<script lang="ts">
  import { HardDrive, Waypoints } from 'lucide';
  import type { Network, NetworkNode } from '../../api/network';
  import { none, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import NodeLinks from './NodeLinks.svelte';
  import Reach from './Reach.svelte';
  import Uncovered from './Uncovered.svelte';

  const mostNotices = 5;
  const allowed = $derived(session.mayOn('Node', 'read'));
  const network = query<Network>(() => allowed && '/v1/network', {
    topics: ['Node'],
    busy: (data) => data.Config.Mode === 'trial',
  });
  const nodes = $derived(network.data?.Nodes ?? []);
  const troubled = $derived(nodes.filter((node) => node.Status === 'ready' && node.Problem));

  const hasJoined = (node: NetworkNode) => node.Supported && node.Blocks.length > 0;
  const addressOf = (node: NetworkNode) => (node.NAT ? `${node.Address}, behind ${node.NAT}` : node.Address || none);

  function stateOf(node: NetworkNode): string {
    if (node.Status !== 'ready') {
      return node.Status;
    }
    if (node.Problem) {
      return 'failing';
    }
    return hasJoined(node) ? 'ready' : 'not joined';
  }
</script>

{#snippet name(node: NetworkNode)}<a href={links.node(node.ID)}>{node.Name}</a>{/snippet}
{#snippet status(node: NetworkNode)}<Status word={stateOf(node)} />{/snippet}

<Page title="Network" lead="The encrypted network in which instances reach each other across nodes.">
  {#if allowed}
    <Loaded query={network} what="the network">
      {#snippet children({ Config: config, Uncovered: uncovered })}
        {#if config.Mode === 'off'}
          <Card flush>
            <Empty icon={Waypoints} title="The network is off">
              <p>Traffic between nodes is in the clear. This command tests all pairs of nodes, and then turns the network on.</p>
              <Code text="steppe network enable" />
            </Empty>
          </Card>
        {:else}
          {#if config.Mode === 'trial'}
            <Notice tone="busy" title="The tunnels are being tested">
              No task uses them yet. If <code>steppe network enable</code> no longer runs, run it again.
            </Notice>
          {/if}
          {#each troubled.slice(0, mostNotices) as node (node.ID)}
            <Notice tone="bad" title={node.Name}>{sentence(node.Problem)}</Notice>
          {/each}
          {#if troubled.length > mostNotices}
            <p class="muted">{troubled.length - mostNotices} more have a problem, which the page of each node shows.</p>
          {/if}
          <Card>
            <Facts
              facts={[
                ['Mode', config.Mode],
                ['Range', config.Range],
                ['Port', `${config.Port}/udp`],
                ['MTU', config.MTU ? `at most ${config.MTU}` : 'found by the nodes'],
              ]}
            />
          </Card>
          <Card title="Nodes" flush>
            <Table
              label="Nodes of the network"
              rows={nodes}
              key={(node) => node.ID}
              sortBy="Node"
              columns={[
                { title: 'Node', value: (node) => node.Name, cell: name },
                { title: 'Status', value: stateOf, cell: status, width: 130 },
                { title: 'Blocks', value: (node) => node.Blocks.join(', ') || none, wide: true },
                { title: 'Address', value: addressOf, muted: true, wide: true },
              ]}
            >
              {#snippet empty()}
                <Empty icon={HardDrive} title="The cluster has no nodes"><p>A node joins the network by itself.</p></Empty>
              {/snippet}
            </Table>
          </Card>
          <NodeLinks {nodes} testable={nodes.filter((node) => node.Status === 'ready' && hasJoined(node))} port={config.Port} />
          {#if config.Mode === 'on'}
            <Reach />
            <Uncovered {uncovered} />
          {/if}
        {/if}
      {/snippet}
    </Loaded>
  {:else}
    <Forbidden what="the network" />
  {/if}
</Page>
