<script lang="ts">
  import { Box } from 'lucide';
  import { url } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import type { Node } from '../../api/nodes';
  import type { NodeUsage } from '../../api/usage';
  import { bytes, bytesPerSecond, count, megabyte, megabytes, megahertz } from '../../lib/format';
  import { instanceRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Chart from '../../ui/Chart.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Events from '../../ui/Events.svelte';
  import Facts from '../../ui/Facts.svelte';
  import InstanceTable from '../../ui/InstanceTable.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Meter from '../../ui/Meter.svelte';
  import Period, { period } from '../../ui/Period.svelte';
  import { readPast } from '../timeline/events.svelte';
  import Conditions from './Conditions.svelte';

  let { row, node }: { row: NodeRow; node: Node } = $props();
  const instances = instanceRows(() => ({ namespace: '*', node: row.ID }));
  const usage = query<NodeUsage[]>(() => url('/v1/usage/nodes', { node: row.ID, ...period() }));
  const past = readPast(() => ({ node: row.Name }));
  const now = $derived((row.Status === 'ready' && !usage.stale && usage.data?.[0]?.Now) || {});
  const history = $derived(usage.data?.[0]?.History);
  const events = $derived(
    (node.Events ?? []).map((event) => ({ at: event.Timestamp, title: event.Subsystem, text: event.Message })),
  );
  const attributes = (...names: string[]) =>
    names
      .map((name) => node.Attributes?.[name])
      .filter(Boolean)
      .join(' ');
  const cores = $derived(Number(attributes('cpu.numcores')));
</script>

{#snippet identifier()}<span class="mono">{row.ID}</span>{/snippet}

<Card title="Resources">
  {#snippet actions()}<Period />{/snippet}
  <div class="columns" style:--column="260px">
    <Meter label="CPU" total={row.CPU.Total} reserved={row.CPU.Reserved} used={now.CPU} format={megahertz} />
    <Meter
      label="Memory"
      total={row.Memory.Total}
      reserved={row.Memory.Reserved}
      used={now.Memory && now.Memory / megabyte}
      format={megabytes}
    />
    <Meter label="Disk" total={row.Disk.Total} reserved={row.Disk.Reserved} format={megabytes} />
  </div>
  <Loaded query={usage} what="the usage">
    <div class="columns" style:--column="260px">
      <Chart {past} title="CPU in use" {history} lines={[{ metric: 'CPU', label: 'CPU', now: now.CPU }]} format={megahertz} />
      <Chart
        {past}
        title="Memory in use"
        {history}
        lines={[{ metric: 'Memory', label: 'Memory', now: now.Memory }]}
        format={bytes}
      />
      <Chart
        {past}
        title="Network"
        {history}
        lines={[
          { metric: 'NetworkIn', label: 'in', now: now.NetworkIn },
          { metric: 'NetworkOut', label: 'out', now: now.NetworkOut },
        ]}
        format={bytesPerSecond}
      />
    </div>
  </Loaded>
</Card>

{#if session.namespaces('read-job').length > 0}
  <Card title="Instances" flush>
    <Loaded query={instances} what="the instances">
      {#snippet children(rows)}
        <InstanceTable {rows} of="node">
          {#snippet empty()}<Empty icon={Box} title="Nothing runs on this node" />{/snippet}
        </InstanceTable>
      {/snippet}
    </Loaded>
  </Card>
{/if}

<div class="columns" style:--column="400px">
  <Card title="Details">
    <Facts
      facts={[
        ['Address', row.Address],
        ['Datacenter', row.Datacenter],
        ['Pool', row.NodePool],
        ['Class', row.NodeClass],
        ['System', attributes('os.name', 'os.version', 'cpu.arch')],
        ['Processor', [attributes('cpu.modelname'), cores && count(cores, 'core')].filter(Boolean).join(', ')],
        ['Steppe', row.Version],
        ['ID', identifier],
      ]}
    />
  </Card>
  <Conditions {node} reports={row.Status === 'ready'} />
</div>

{#if events.length > 0}<Card title="Events"><Events {events} first={5} /></Card>{/if}
