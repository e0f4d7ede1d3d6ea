<script lang="ts">
  import { Globe } from 'lucide';
  import { url } from '../../api/client';
  import type { Route } from '../../api/cluster';
  import type { RouteUsage } from '../../api/usage';
  import { byNamespace, narrowed, type ListFilter } from '../../lib/filters';
  import { count, milliseconds, perSecond, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { routeList } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import ExternalLink from '../../ui/ExternalLink.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import AddRoute from './AddRoute.svelte';
  import CertificateSettings from './CertificateSettings.svelte';
  import Certificates from './Certificates.svelte';
  import Zones from './Zones.svelte';
  import { addressOf, stateOf } from './state';

  const mostNotices = 5;
  const registryID = 'cluster registry';
  const allowed = $derived(session.namespaces('read-job').length > 0);
  const routes = routeList();
  const usage = query<RouteUsage[]>(() => allowed && url('/v1/usage/routes', { namespace: '*', since: '1m', points: 1 }));
  const traffic = $derived(
    new Map(usage.stale ? [] : usage.data?.map((each) => [`${each.Namespace} ${each.JobID} ${each.Address}`, each.Now])),
  );
  const now = (route: Route) => traffic.get(`${route.Namespace} ${route.JobID} ${addressOf(route)}`);

  const filters: ListFilter<Route>[] = [
    { param: 'status', label: 'Status', all: 'Any status', of: (route) => stateOf(route).word },
    byNamespace,
  ];
  const all = $derived(routes.data?.Routes ?? []);
  const rows = $derived(narrowed(all, filters, (route) => [addressOf(route), route.JobID, route.Service]));
  const troubled = $derived(rows.filter((route) => stateOf(route).problem));
  const nodes = $derived(routes.data?.Nodes);
</script>

{#snippet address(route: Route)}
  <ExternalLink href={route.URL || addressOf(route)} />
  {#if route.Route.Compress}<span class="muted small">gzip</span>{/if}
  {#if route.Route.CORS}<span class="muted small" title={route.Route.CORS.Origins.join(', ')}>CORS</span>{/if}
{/snippet}
{#snippet status(route: Route)}<Status word={stateOf(route).word} tone={stateOf(route).tone} />{/snippet}
{#snippet job(route: Route)}
  {#if route.JobID === registryID}
    {route.JobID}
  {:else}
    <a href={links.job(route.Namespace, route.JobID, 'domains')}>{route.JobID}</a>
    <InNamespace namespace={route.Namespace} />
  {/if}
{/snippet}

<Page title="Routes" lead="The addresses at which your apps are reached from outside.">
  {#snippet actions()}
    {#if session.mayOn('Operator', 'write')}<CertificateSettings />{/if}
    <AddRoute />
  {/snippet}

  {#if allowed}
    {#if nodes?.Impaired}
      <Notice tone="warn" title="{nodes.Impaired} of {count(nodes.Count, 'node')} cannot serve routes as they should">
        {#each nodes.Problems ?? [] as { Node, Problem }, i (i)}<p>{Node}: {Problem}</p>{/each}
      </Notice>
    {/if}
    {#each troubled.slice(0, mostNotices) as route, i (i)}
      <Notice tone="bad" title="{addressOf(route)} of {route.JobID}">{sentence(stateOf(route).problem ?? '')}</Notice>
    {/each}
    {#if troubled.length > mostNotices}<p class="muted">
        {troubled.length - mostNotices} more have a problem: search for a route to see its own.
      </p>{/if}

    <FilterBar search="Search by address or app" {all} {filters} summary={count(rows.length, 'route')} />
    <Card flush>
      <Loaded query={routes} what="the routes">
        <Table
          label="Routes"
          {rows}
          key={(route) => `${route.Namespace} ${route.JobID} ${route.Number} ${route.Route.Path} ${route.Route.Exact}`}
          sortBy="Address"
          columns={[
            { title: 'Address', value: addressOf, cell: address },
            { title: 'Status', value: (route) => stateOf(route).word, cell: status, width: 130 },
            { title: 'App', value: (route) => route.JobID, cell: job, wide: true },
            {
              title: 'Ready',
              value: (route) => route.Ready,
              text: (route) => `${route.Ready}/${route.Instances}`,
              width: 80,
              right: true,
              wide: true,
            },
            {
              title: 'Requests',
              value: (route) => now(route)?.Requests,
              text: (route) => perSecond(now(route)?.Requests),
              width: 100,
              right: true,
              wide: true,
            },
            {
              title: 'Errors',
              value: (route) => now(route)?.Errors,
              text: (route) => perSecond(now(route)?.Errors),
              width: 90,
              right: true,
              wide: true,
            },
            {
              title: 'Latency',
              value: (route) => now(route)?.Latency,
              text: (route) => milliseconds(now(route)?.Latency),
              width: 110,
              right: true,
              wide: true,
            },
          ]}
        >
          {#snippet empty()}
            {#if all.length > 0}
              <NoMatch noun="route" />
            {:else}
              <Empty icon={Globe} title="No app has a route">
                <p>A <a href={links.manual('ingress')}>route</a> leads a domain to an app, with HTTPS.</p>
                <Code text="steppe run -d -domain web.localhost nginx" />
              </Empty>
            {/if}
          {/snippet}
        </Table>
      </Loaded>
    </Card>
    <Certificates routes={rows} />
    {#if session.mayOn('Operator', 'read')}<Zones />{/if}
  {:else}
    <Forbidden what="the routes" />
  {/if}
</Page>
