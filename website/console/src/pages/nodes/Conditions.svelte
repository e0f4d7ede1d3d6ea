<!-- @component The results of a node's self-tests, and the health of its drivers and devices. -->
<script lang="ts">
  import type { Node } from '../../api/nodes';
  import Card from '../../ui/Card.svelte';
  import Status from '../../ui/Status.svelte';

  /** reports is false while the node does not answer, so that its last results are not current. */
  let { node, reports }: { node: Node; reports: boolean } = $props();

  interface Condition {
    name: string;
    note?: string;
    problem?: string;
  }

  const problem = (part: string) => node.Attributes?.[`unique.steppe.${part}`];
  const drivers = $derived(Object.entries(node.Drivers ?? {}).filter(([, driver]) => driver.Detected));
  const healthy = $derived(drivers.filter(([, driver]) => driver.Healthy).map(([name]) => name));
  const conditions: Condition[] = $derived([
    { name: 'Disk', problem: problem('disk.problem') },
    { name: 'Network', problem: problem('network.problem'), note: problem('network.note') },
    { name: 'Services', problem: problem('services.problem') },
    ...[
      { name: 'Cluster network', problem: problem('mesh.problem') },
      { name: 'Ingress', problem: problem('ingress.problem') },
      { name: 'Log shipping', problem: problem('logs.problem') },
      { name: 'Devices', problem: problem('device.problems') },
    ].filter((condition) => condition.problem),
    ...(healthy.length > 0 ? [{ name: 'Drivers', note: healthy.join(', ') }] : []),
    ...drivers
      .filter(([, driver]) => !driver.Healthy)
      .map(([name, driver]) => ({ name: `Driver ${name}`, problem: driver.HealthDescription || 'It is not healthy.' })),
    ...(node.NodeResources?.Devices ?? []).map((device) => {
      const all = device.Instances ?? [];
      const broken = all.filter((one) => !one.Healthy).map((one) => `${one.ID}: ${one.HealthDescription || 'not healthy'}`);
      return {
        name: `Device ${device.Vendor}/${device.Type}/${device.Name}`,
        note: `${all.length - broken.length} of ${all.length} healthy`,
        problem: broken.join('; '),
      };
    }),
  ]);
</script>

<Card title="Conditions" flush>
  <ul class="list">
    {#each conditions as condition, i (i)}
      <li>
        <div class="row">
          <span class="grow">{condition.name} <span class="muted small">{condition.note}</span></span>
          <Status word={!reports ? 'not known' : condition.problem ? 'unhealthy' : 'healthy'} />
        </div>
        {#if condition.problem}<p class="muted">{condition.problem}</p>{/if}
      </li>
    {/each}
  </ul>
</Card>
