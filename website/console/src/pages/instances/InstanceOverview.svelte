<script lang="ts">
  import { path, url } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import { isLive, tasksOf, type Allocation, type Check, type TaskUsage } from '../../api/instances';
  import { readReach, whoIs } from '../../api/reach';
  import { merge } from '../../api/usage';
  import { printable } from '../../lib/bytes';
  import { bytes, bytesPerSecond, megabyte, megahertz, shortID } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Chart from '../../ui/Chart.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import Period, { period } from '../../ui/Period.svelte';
  import { readPast } from '../timeline/events.svelte';
  import TaskCard from './TaskCard.svelte';
  import WhyHere from './WhyHere.svelte';

  let { row, allocation }: { row: InstanceRow; allocation: Allocation } = $props();
  const namespace = $derived(row.Namespace);
  const runs = $derived(row.ClientStatus === 'running');
  const usage = query<TaskUsage[] | null>(
    () => runs && url(path`/v1/usage/allocation/${row.ID}`, { namespace, ...period('1h', '24h') }),
  );
  const past = readPast(() => runs && { namespace, app: row.JobID });
  const checks = query<Record<string, Check>>(() => runs && url(path`/v1/client/allocation/${row.ID}/checks`, { namespace }), {
    topics: ['Allocation'],
    about: () => row.ID,
  });

  const histories = $derived(usage.data?.map((task) => task.History) ?? []);
  const reserved = $derived(Object.values(allocation.AllocatedResources?.Tasks ?? {}));
  const cpu = $derived(reserved.reduce((sum, task) => sum + task.Cpu.CpuShares, 0));
  const memory = $derived(reserved.reduce((sum, task) => sum + task.Memory.MemoryMB, 0) * megabyte);
  const ports = $derived(allocation.AllocatedResources?.Shared.Ports ?? []);
  const reach = readReach(() => isLive(row) && row);
  const circles = $derived([...new Set(reach.all.map((each) => (each.At ? `${whoIs(each)} at ${each.At}` : whoIs(each))))]);
  const results = $derived(Object.entries(checks.data ?? {}));
</script>

{#snippet identifier()}<span class="mono">{row.ID}</span>{/snippet}
{#snippet created()}<Time at={row.CreateTime} />{/snippet}
{#snippet published()}
  {#each ports as port, i (i)}
    <div>
      <span class="mono">{port.HostIP.includes(':') ? `[${port.HostIP}]` : port.HostIP}:{port.Value}</span>
      <span class="muted">{port.Label}{port.To > 0 ? `, to ${port.To}` : ''}</span>
    </div>
  {/each}
{/snippet}

{#if runs}
  <Card title="Usage">
    {#snippet actions()}<Period longest="24h" />{/snippet}
    <Loaded query={usage} what="the usage">
      {const history = $derived(merge(histories))}
      <div class="columns" style:--column="260px">
        <Chart
          {past}
          title="CPU"
          {history}
          lines={[{ metric: 'CPU', label: 'CPU' }]}
          format={megahertz}
          limit={{ label: 'reserved', value: cpu }}
        />
        <Chart
          {past}
          title="Memory"
          {history}
          lines={[{ metric: 'Memory', label: 'Memory' }]}
          format={bytes}
          limit={{ label: 'reserved', value: memory }}
        />
        <Chart
          {past}
          title="Network"
          {history}
          lines={[
            { metric: 'NetworkIn', label: 'in' },
            { metric: 'NetworkOut', label: 'out' },
          ]}
          format={bytesPerSecond}
        />
      </div>
    </Loaded>
  </Card>
{/if}

<div class="columns" style:--column="400px">
  <div class="stack">
    {#each tasksOf(allocation) as task (task.Name)}
      <TaskCard {task} {row} {allocation} />
    {/each}
  </div>

  <div class="stack">
    {#if results.length > 0 || checks.error}
      <Card title="Health checks" flush>
        <Loaded query={checks} what="the health checks">
          <ul class="list">
            {#each results as [id, check] (id)}
              <li class="stack tight">
                <div class="row">
                  <span class="grow"><strong>{check.Check}</strong> <span class="muted">of {check.Service}</span></span>
                  <Status word={check.Health} />
                </div>
                {#if check.Output && check.Health !== 'passing'}<code class="muted">
                    {printable(check.Output.slice(0, 500))}
                  </code>{/if}
              </li>
            {/each}
          </ul>
        </Loaded>
      </Card>
    {/if}
    <Card title="Details">
      <Facts
        facts={[
          ['Job', `${row.JobID}, version ${row.JobVersion}`, links.job(namespace, row.JobID)],
          ['Group', row.TaskGroup],
          ['Namespace', namespace],
          ['Node', row.NodeName, session.mayOn('Node', 'read') ? links.node(row.NodeID) : undefined],
          ['Address', isLive(row) && allocation.NetworkStatus?.Address],
          ['Ports', isLive(row) && ports.length > 0 && published],
          ['Reached by', circles.join('; ')],
          ['Created', created],
          ['Stopped because', row.DesiredStatus !== 'run' && allocation.DesiredDescription],
          ['Replaces', shortID(allocation.PreviousAllocation), links.instance(allocation.PreviousAllocation)],
          ['Replaced by', shortID(allocation.NextAllocation), links.instance(allocation.NextAllocation)],
          ['ID', identifier],
        ]}
      />
    </Card>
    {#if isLive(row)}<WhyHere {row} />{/if}
  </div>
</div>
