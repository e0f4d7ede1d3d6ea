<script lang="ts">
  import type { AppRow } from '../../api/apps';
  import { url } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import { total, type RouteUsage } from '../../api/usage';
  import { count, none, perSecond } from '../../lib/format';
  import { allAlerts, appRows, nodeRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import AppTable from '../apps/AppTable.svelte';
  import { needsAttention } from '../apps/app';
  import RunButton from '../jobs/RunButton.svelte';
  import Attention from './Attention.svelte';
  import Capacity from './Capacity.svelte';
  import Figure from './Figure.svelte';
  import Losses from './Losses.svelte';
  import Welcome from './Welcome.svelte';

  const mostApps = 6;
  const apps = appRows();
  const nodes = nodeRows();
  const alerts = allAlerts();
  const seesJobs = $derived(session.namespaces('read-job').length > 0);
  const seesNodes = $derived(session.mayOn('Node', 'read'));
  const traffic = query<RouteUsage[]>(() => seesJobs && url('/v1/usage/routes', { namespace: '*', since: '1m', points: 1 }));

  const all = $derived(apps.data ?? []);
  const hasEnded = (app: AppRow) => ['stopped', 'complete'].includes(app.Standing.Word);
  const active = $derived(all.filter((app) => !hasEnded(app)));
  const troubled = $derived(all.filter(needsAttention).length);
  const running = $derived(all.reduce((sum, app) => sum + app.Running, 0));
  const missing = $derived(active.reduce((sum, app) => sum + Math.max(0, app.Wanted - app.Running), 0));
  const isReady = (node: NodeRow) => node.Status === 'ready';
  const down = $derived(nodes.data?.filter((node) => !isReady(node)).length ?? 0);
  const sums = $derived((traffic.stale ? [] : (traffic.data ?? [])).filter((route) => !route.Address).map((route) => route.Now));
  const requests = $derived(total(sums, 'Requests'));
  const errors = $derived(total(sums, 'Errors') ?? 0);
  const recent = $derived(
    all.toSorted((a, b) => Number(hasEnded(a)) - Number(hasEnded(b)) || b.ChangeTime - a.ChangeTime).slice(0, mostApps),
  );
</script>

{#snippet cluster()}
  {#if seesJobs && all.length === 0}
    <Welcome />
  {:else}
    <div class="columns figures">
      {#if seesJobs}
        <Figure
          label="Apps"
          href="/ui/apps"
          value={active.length}
          bad={troubled > 0}
          note={troubled > 0 ? count(troubled, 'needs attention', 'need attention') : 'None is down'}
        />
        <Figure
          label="Instances of apps"
          href="/ui/allocations"
          value={running}
          bad={missing > 0}
          note={missing > 0 ? `${missing} missing` : 'None is missing'}
        />
        <Figure
          label="Requests"
          href="/ui/routes"
          value={perSecond(requests)}
          bad={errors > 0}
          note={requests === undefined ? 'No route is measured' : errors > 0 ? `${perSecond(errors)} fail` : 'No errors'}
        />
      {/if}
      {#if seesNodes}
        <Figure
          label="Nodes ready"
          href="/ui/clients"
          value={nodes.stale ? none : (nodes.data?.filter(isReady).length ?? none)}
          bad={down > 0}
          note={down > 0 ? `${down} not ready` : 'None is down'}
        />
      {/if}
    </div>
  {/if}

  <div class={['parts', { split: seesNodes && all.length > 0 }]}>
    <div class="stack">
      <Attention apps={all} nodes={nodes.data ?? []} {alerts} />
      {#if all.length > 0}
        <Card title="Recently changed" flush>
          {#snippet actions()}<a class="small" href="/ui/apps">All {count(all.length, 'app')}</a>{/snippet}
          <AppTable rows={recent} brief />
        </Card>
        <Losses />
      {/if}
    </div>
    {#if seesNodes}<Capacity {nodes} />{/if}
  </div>
{/snippet}

<Page title="Overview">
  {#snippet actions()}<RunButton />{/snippet}
  {#if seesJobs}
    <Loaded query={apps} what="the apps">{@render cluster()}</Loaded>
  {:else if seesNodes}
    {@render cluster()}
  {:else}
    <Card>
      <Empty title="Your token may see neither apps nor nodes">Ask whoever made it for a policy that allows more.</Empty>
    </Card>
  {/if}
</Page>

<style>
  .figures {
    --column: 150px;
  }

  .parts {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-items: start;
    gap: var(--s4);
  }

  @media (min-width: 1240px) {
    .split {
      grid-template-columns: minmax(0, 1fr) clamp(300px, 30%, 400px);
    }
  }
</style>
