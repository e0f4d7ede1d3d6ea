<script lang="ts">
  import { LogOut } from 'lucide';
  import { path, put } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import { hour, minute } from '../../lib/durations';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import DrainForecast from './DrainForecast.svelte';
  import DrainLosses from './DrainLosses.svelte';

  let { row }: { row: NodeRow } = $props();
  let deadline = $state(hour);
  let keepSystem = $state(false);
  let moveVolumes = $state(false);
  let acceptsLoss = $state(false);
  const spec = $derived({ Deadline: deadline, IgnoreSystemJobs: keepSystem });
  const deadlines: [number, string][] = [
    [-1, 'Now: stop everything at once'],
    [5 * minute, '5 minutes'],
    [hour, '1 hour'],
    [6 * hour, '6 hours'],
    [0, 'None: never stop by force'],
  ];

  function reset(): void {
    [deadline, keepSystem, moveVolumes] = [hour, false, false];
  }

  async function drain(): Promise<string> {
    const DrainSpec = { ...spec, MoveVolumes: moveVolumes };
    await put(path`/v1/node/${row.ID}/drain`, { DrainSpec, AcceptLoss: acceptsLoss });
    return `${row.Name} is being drained.`;
  }
</script>

<Action label="Drain" icon={LogOut} title="Drain {row.Name}?" confirm="Start drain" large onopen={reset} run={drain}>
  <p class="muted">
    The node takes no new work, and its instances {deadline < 0 ? 'all stop at once' : 'move away a few at a time'}.
  </p>
  <DrainLosses node={row.Name} bind:shown={acceptsLoss} />
  <DrainForecast id={row.ID} {spec} {moveVolumes} />
  <Field label="Deadline" hint="What has not left by then is stopped.">
    <select bind:value={deadline}>
      {#each deadlines as [value, label] (value)}<option {value}>{label}</option>{/each}
    </select>
  </Field>
  <Field
    label="Move its volumes too"
    hint="Each is copied while its app runs, which then stops for a few seconds. For a reboot, let them stay."
    inline
  >
    <input type="checkbox" bind:checked={moveVolumes} />
  </Field>
  <Field label="Keep system jobs running" inline><input type="checkbox" bind:checked={keepSystem} /></Field>
</Action>
