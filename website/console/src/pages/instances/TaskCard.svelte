<script lang="ts">
  import { url } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import type { Allocation, Task } from '../../api/instances';
  import { printable } from '../../lib/bytes';
  import { count, megabytes, megahertz, shortImage } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import Events, { type Happening } from '../../ui/Events.svelte';

  let { task, row, allocation }: { task: Task; row: InstanceRow; allocation: Allocation } = $props();
  const state = $derived(allocation.TaskStates?.[task.Name]);
  const reserved = $derived(allocation.AllocatedResources?.Tasks?.[task.Name]);
  const reported = $derived(state?.Failed ? 'failed' : state?.State === 'dead' ? 'ended' : (state?.State ?? 'pending'));
  const isCutOff = $derived(['lost', 'unknown'].includes(row.ClientStatus) && state?.State !== 'dead');
  const word = $derived(isCutOff ? row.ClientStatus : reported);
  const summary = $derived([
    typeof task.Config?.image === 'string' ? shortImage(task.Config.image) : task.Driver,
    task.Lifecycle && (task.Lifecycle.Sidecar ? 'sidecar' : task.Lifecycle.Hook),
    reserved && `${megahertz(reserved.Cpu.CpuShares)} and ${megabytes(reserved.Memory.MemoryMB)} reserved`,
    state?.Restarts && count(state.Restarts, 'restart'),
  ]);
  const events = $derived(
    (state?.Events ?? []).map((event): Happening => {
      const failed = event.FailsTask || event.ExitCode !== 0 || /fail|unhealthy/i.test(event.Type);
      const tone = failed ? 'bad' : event.Type === 'Started' ? 'good' : event.Type === 'Restarting' ? 'warn' : 'neutral';
      return { at: event.Time, title: event.Type, text: printable(event.DisplayMessage), tone };
    }),
  );
</script>

<Card title="Task {task.Name}">
  {#snippet actions()}
    <Status {word} />
    {#if session.may(row.Namespace, 'read-logs', 'read-fs')}
      <Button label="Output" small href={url(links.instance(row.ID, 'logs'), { task: task.Name })} />
    {/if}
  {/snippet}
  <div class="stack tight">
    <p class="muted">{summary.filter(Boolean).join(' · ')}</p>
    {#if state?.TemplateProblem}<Notice tone="warn" title="A template cannot be rendered">{state.TemplateProblem}</Notice>{/if}
    <Events {events} first={6} />
  </div>
</Card>
