<!-- @component A matrix of the groups of one namespace that may connect to each other. -->
<script lang="ts">
  import { Waypoints } from 'lucide';
  import { url } from '../../api/client';
  import type { Graph, GraphGroup } from '../../api/network';
  import { count } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';

  const mostPorts = 3;
  const namespaces = $derived(session.namespaces('read-job'));
  const namespace = $derived([router.param('namespace'), 'default'].find((name) => namespaces.includes(name)) ?? namespaces[0]);
  const graph = query<Graph>(() => namespace && url('/v1/network/graph', { namespace }), { topics: ['Job'], minor: true });
  const edges = $derived(new Map(graph.data?.Edges.map((edge) => [`${edge.From} ${edge.To}`, edge.Ports ?? []])));

  const nameOf = (group: GraphGroup) => (group.JobID === group.Group ? group.JobID : `${group.JobID}.${group.Group}`);
  const textOf = (ports: string[]) => (ports.length > mostPorts ? count(ports.length, 'range') : ports.join(', ') || 'all ports');
</script>

{#if namespace}
  <Card title="Who may connect to whom" flush>
    {#snippet actions()}
      {#if namespaces.length > 1}
        <select aria-label="Namespace" bind:value={() => namespace, (name) => router.setParams({ namespace: name })}>
          {#each namespaces as name (name)}<option value={name}>{name}</option>{/each}
        </select>
      {/if}
    {/snippet}
    <Loaded query={graph} what="the policies">
      {#snippet children({ Groups: groups, Omitted: omitted })}
        {#if groups.length > 0}
          <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
          <div class="scroll" role="region" aria-label="Connections in {namespace}" tabindex="0">
            <table>
              <thead>
                <tr>
                  <td class="muted">From ↓ to →</td>
                  {#each groups as group, to (to)}<th scope="col">{nameOf(group)}</th>{/each}
                </tr>
              </thead>
              <tbody>
                {#each groups as group, from (from)}
                  <tr>
                    <th scope="row">
                      <a href={links.job(namespace, group.JobID)}>{nameOf(group)}</a>
                      {#if group.Unguarded}<span class="muted" title={group.Unguarded}>(not guarded)</span>{/if}
                    </th>
                    {#each groups.map((_, to) => edges.get(`${from} ${to}`)) as ports, to (to)}
                      {#if ports}
                        <td class="allowed" title={ports.join(', ')}>{textOf(ports)}</td>
                      {:else}
                        <td class="muted">refused</td>
                      {/if}
                    {/each}
                  </tr>
                {/each}
              </tbody>
            </table>
          </div>
          <p class="muted">
            {#if omitted > 0}This leaves out {count(omitted, 'group')}.{/if}
            <code>steppe explain FROM TO:PORT</code> names the rule, also for other namespaces and addresses.
          </p>
        {:else}
          <Empty icon={Waypoints} title="No job runs in {namespace}" />
        {/if}
      {/snippet}
    </Loaded>
  </Card>
{/if}

<style>
  .scroll {
    overflow-x: auto;
  }
  table {
    width: 100%;
    border-collapse: collapse;
  }
  th,
  td {
    padding: var(--s2) var(--s4);
    border: 1px solid var(--line);
    text-align: left;
    white-space: nowrap;
  }
  .allowed {
    background: var(--good-soft);
    color: var(--good);
  }
  p {
    padding: var(--s3) var(--s4);
  }
</style>
