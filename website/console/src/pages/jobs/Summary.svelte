<!-- @component The first tab of a job: its charts, its instances or launches, and its settings in short. -->
<script lang="ts">
  import { Box, Play } from 'lucide';
  import type { InstanceRow, JobRow } from '../../api/cluster';
  import { jobURL, type Autoscaling, type Job, type Task } from '../../api/jobs';
  import { count, megabytes, megahertz, sentence, shortImage } from '../../lib/format';
  import { links } from '../../lib/links';
  import { instanceRows, jobRows } from '../../lib/lists';
  import { query, type Query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts, { type Fact } from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';
  import InstanceTable from '../../ui/InstanceTable.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import JobTable from './JobTable.svelte';
  import Usage from './Usage.svelte';
  import { isTemplate } from './state';

  interface Props {
    job: Job;
    row: JobRow;
    instances: Query<InstanceRow[]>;
    hasRoutes: boolean;
  }

  let { job, row, instances, hasRoutes }: Props = $props();
  let usage = $state<Usage>();
  const scope = () => ({ namespace: job.Namespace, job: job.ID });
  const withEnded = $derived(router.param('ended') === 'true');
  const everyInstance = instanceRows(() => withEnded && { ...scope(), all: true });
  const launches = jobRows(() => isTemplate(row) && { namespace: job.Namespace, parent: job.ID });
  const autoscaling = query<Autoscaling[]>(() => job.TaskGroups.some((group) => group.Scaling) && jobURL(job, 'autoscaling'));

  function describe(task: Task): string {
    const program = String(task.Config?.image ?? task.Config?.command ?? task.Driver);
    const { CPU = 0, Cores = 0, MemoryMB = 0 } = task.Resources ?? {};
    return `${shortImage(program)} · ${Cores ? count(Cores, 'core') : megahertz(CPU)} · ${megabytes(MemoryMB)}`;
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
    ['Launches', row.Paused ? 'Turned off' : undefined],
    ['Launched by', job.ParentID, links.job(job.Namespace, job.ParentID)],
    ['Namespace', job.Namespace],
    ['Type', `${job.Type}, priority ${job.Priority}`],
    ['Node pool', job.NodePool],
    ['Datacenters', job.Datacenters?.join(', ').replace(/^\*$/, 'any')],
    ...Object.entries(job.Meta ?? {}).filter(([name]) => !name.startsWith('steppe.')),
  ]);
</script>

<Usage title="Usage" job={row} {hasRoutes} advises bind:this={usage} />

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
        <InstanceTable {rows} of="job" usage={usage?.byInstance()}>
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
