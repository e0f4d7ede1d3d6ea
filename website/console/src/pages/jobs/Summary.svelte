<!-- @component The first tab of a job: its charts, its instances or launches, and its settings in short. -->
<script lang="ts">
  import { Box, Play } from 'lucide';
  import { url } from '../../api/client';
  import type { InstanceRow, JobRow } from '../../api/cluster';
  import { jobURL, type Autoscaling, type Job, type Task } from '../../api/jobs';
  import { merge, total, type Figures, type GroupUsage, type RouteUsage } from '../../api/usage';
  import { bytes, count, megabytes, megahertz, milliseconds, perSecond, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { instanceRows, jobRows } from '../../lib/lists';
  import { query, type Query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Chart from '../../ui/Chart.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts, { type Fact } from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';
  import InstanceTable from '../../ui/InstanceTable.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Period, { period } from '../../ui/Period.svelte';
  import { readPast } from '../timeline/events.svelte';
  import JobTable from './JobTable.svelte';
  import { hasInstances, isTemplate } from './state';

  interface Props {
    job: Job;
    row: JobRow;
    instances: Query<InstanceRow[]>;
    hasRoutes: boolean;
  }

  let { job, row, instances, hasRoutes }: Props = $props();
  const scope = () => ({ namespace: job.Namespace, job: job.ID });
  const withEnded = $derived(router.param('ended') === 'true');
  const everyInstance = instanceRows(() => withEnded && { ...scope(), all: true });
  const launches = jobRows(() => isTemplate(row) && { namespace: job.Namespace, parent: job.ID });
  // The usage of a launch counts as its parent's.
  const usage = query<GroupUsage[]>(() => !job.ParentID && url('/v1/usage/groups', { ...scope(), ...period() }));
  const traffic = query<RouteUsage[]>(() => hasRoutes && url('/v1/usage/routes', { ...scope(), ...period() }));
  const past = readPast(() => !job.ParentID && { namespace: job.Namespace, app: job.ID });
  const autoscaling = query<Autoscaling[]>(() => job.TaskGroups.some((group) => group.Scaling) && jobURL(job, 'autoscaling'));

  const groups = $derived(usage.data ?? []);
  const history = $derived(merge(groups.map((group) => group.History)));
  const now = $derived(groups.map((group) => group.Now));
  const requested = $derived(groups.map((group) => group.Requested));
  const sums = $derived((traffic.data ?? []).filter((route) => !route.Address));
  const served = $derived(sums.map((sum) => sum.Now));
  const byInstance = $derived.by(() => {
    const figures = new Map<string, Figures>();
    for (const instance of groups.flatMap((group) => group.Instances ?? [])) {
      const tasks = Object.values(instance.Tasks);
      figures.set(instance.AllocID, { CPU: total(tasks, 'CPU'), Memory: total(tasks, 'Memory') });
    }
    return figures;
  });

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

  function describe(task: Task): string {
    const program = String(task.Config?.image ?? task.Config?.command ?? task.Driver);
    const { CPU = 0, Cores = 0, MemoryMB = 0 } = task.Resources ?? {};
    return `${program} · ${Cores ? count(Cores, 'core') : megahertz(CPU)} · ${megabytes(MemoryMB)}`;
  }

  const facts: Fact[] = $derived([
    ...job.TaskGroups.flatMap((group) =>
      group.Tasks.map((task): Fact => [
        job.TaskGroups.length > 1 ? `Task ${group.Name}.${task.Name}` : `Task ${task.Name}`,
        describe(task),
      ]),
    ),
    ...(autoscaling.data ?? []).map((a): Fact => [
      `Autoscaling of ${a.Group}`,
      `${a.Min} to ${a.Max} instances. ${sentence(a.Reason)}`,
    ]),
    ['Schedule', job.Periodic && `${job.Periodic.Specs?.join(', ') || job.Periodic.Spec} (${job.Periodic.TimeZone || 'UTC'})`],
    ['Launched by', job.ParentID, links.job(job.Namespace, job.ParentID)],
    ['Project', row.Set, links.project(job.Namespace, row.Set)],
    ['Namespace', job.Namespace],
    ['Type', `${job.Type}, priority ${job.Priority}`],
    ['Node pool', job.NodePool],
    ['Datacenters', job.Datacenters?.join(', ').replace(/^\*$/, 'any')],
    ...Object.entries(job.Meta ?? {}).filter(([name]) => !name.startsWith('steppe.')),
  ]);
</script>

{#if !job.ParentID && (hasInstances(row) || Object.keys(history?.Values ?? {}).length > 0)}
  <Card title="Usage">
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
      {#each advice as text, i (i)}<Notice>{text}</Notice>{/each}
    </Loaded>
  </Card>
{/if}

{#if isTemplate(row)}
  <Card title="Launches" flush>
    <Loaded query={launches} what="the launches">
      {#snippet children(rows)}
        <JobTable rows={rows.toSorted((a, b) => b.SubmitTime - a.SubmitTime)} launches>
          {#snippet empty()}<Empty icon={Play} title="No recent launch" />{/snippet}
        </JobTable>
      {/snippet}
    </Loaded>
  </Card>
{:else}
  <Card title="Instances" flush>
    {#snippet actions()}
      <Field label="Show ended" inline>
        <input type="checkbox" bind:checked={() => withEnded, (on) => router.setParams({ ended: on || '' })} />
      </Field>
    {/snippet}
    <Loaded query={withEnded ? everyInstance : instances} what="the instances">
      {#snippet children(rows)}
        <InstanceTable {rows} of="job" usage={byInstance}>
          {#snippet empty()}
            <Empty icon={Box} title="No instance runs">
              {#if row.Unplaced > 0}<a href={links.job(job.Namespace, job.ID, 'why')}>Find out why</a>{/if}
            </Empty>
          {/snippet}
        </InstanceTable>
      {/snippet}
    </Loaded>
  </Card>
{/if}

<Card title="Settings"><Facts {facts} /></Card>

<style>
  .charts {
    --column: 220px;
    gap: var(--s5);
  }
</style>
