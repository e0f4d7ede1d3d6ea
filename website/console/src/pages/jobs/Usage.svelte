<!-- @component The charts of a job. With advises, it also says what its file should ask for. -->
<script lang="ts">
  import { url } from '../../api/client';
  import type { JobRow } from '../../api/cluster';
  import { merge, total, type Figures, type GroupUsage, type RouteUsage } from '../../api/usage';
  import { bytes, megahertz, milliseconds, perSecond } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Chart from '../../ui/Chart.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Period, { period } from '../../ui/Period.svelte';
  import { readPast } from '../timeline/events.svelte';
  import { hasInstances } from './state';

  let { title, job, hasRoutes, advises }: { title: string; job: JobRow; hasRoutes: boolean; advises?: boolean } = $props();
  const scope = () => ({ namespace: job.Namespace, job: job.ID });
  // The usage of a launch counts as its parent's.
  const usage = query<GroupUsage[]>(() => !job.ParentID && url('/v1/usage/groups', { ...scope(), ...period() }));
  const traffic = query<RouteUsage[]>(() => hasRoutes && url('/v1/usage/routes', { ...scope(), ...period() }));
  const past = readPast(() => !job.ParentID && { namespace: job.Namespace, app: job.ID });

  const groups = $derived(usage.data ?? []);
  const history = $derived(merge(groups.map((group) => group.History)));
  const now = $derived(groups.map((group) => group.Now));
  const requested = $derived(groups.map((group) => group.Requested));
  const sums = $derived((traffic.data ?? []).filter((route) => !route.Address));
  const served = $derived(sums.map((sum) => sum.Now));

  const advice = $derived(
    groups
      .flatMap((group) => group.Advice ?? [])
      .flatMap(({ Task, CPU, Memory }) => [
        CPU && `Task ${Task} asks for ${CPU.Requested} MHz and has used up to ${CPU.Used}. Write cpu = ${CPU.Advised}.`,
        Memory &&
          `Task ${Task} asks for ${Memory.Requested} MB and has used up to ${Memory.Used}. Write memory = ${Memory.Advised}.`,
      ])
      .filter(Boolean),
  );

  /** byInstance returns what each instance uses now, by the id of its allocation. */
  export function byInstance(): Map<string, Figures> {
    const figures = new Map<string, Figures>();
    for (const instance of groups.flatMap((group) => group.Instances ?? [])) {
      const tasks = Object.values(instance.Tasks);
      figures.set(instance.AllocID, { CPU: total(tasks, 'CPU'), Memory: total(tasks, 'Memory') });
    }
    return figures;
  }
</script>

{#if !job.ParentID && (hasInstances(job) || Object.keys(history?.Values ?? {}).length > 0)}
  <Card {title}>
    {#snippet actions()}<Period />{/snippet}
    <Loaded query={usage} what="the usage">
      <div class="columns charts">
        <Chart
          {past}
          title="CPU"
          {history}
          format={megahertz}
          lines={[{ metric: 'CPU', label: 'used', now: total(now, 'CPU') }]}
          limit={{ label: 'reserved', value: total(requested, 'CPU') }}
        />
        <Chart
          {past}
          title="Memory"
          {history}
          format={bytes}
          lines={[{ metric: 'Memory', label: 'used', now: total(now, 'Memory') }]}
          limit={{ label: 'reserved', value: total(requested, 'Memory') }}
        />
        {#if hasRoutes}
          <Chart
            {past}
            title="Requests"
            history={merge(sums.map((sum) => sum.History))}
            format={perSecond}
            lines={[
              { metric: 'Requests', label: 'all', now: total(served, 'Requests') },
              { metric: 'Errors', label: 'errors', now: total(served, 'Errors'), color: 'var(--bad)' },
            ]}
          />
          <Chart
            {past}
            title="Latency, 95th percentile"
            history={merge(
              sums.map((sum) => sum.History),
              Math.max,
            )}
            format={milliseconds}
            lines={[{ metric: 'Latency95', label: 'p95' }]}
          />
        {/if}
      </div>
      {#each advises ? advice : [] as text, i (i)}<Notice>{text}</Notice>{/each}
    </Loaded>
  </Card>
{/if}

<style>
  .charts {
    --column: 220px;
    gap: var(--s5);
  }
</style>
