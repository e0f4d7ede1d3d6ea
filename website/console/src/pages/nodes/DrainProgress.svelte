<!-- @component What a running drain still waits for. The reasons are those of `steppe node drain`. -->
<script lang="ts">
  import { path, put } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import { isLive } from '../../api/instances';
  import type { Drain, NodeAllocation } from '../../api/nodes';
  import { count, dateOf, instanceName } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Progress from '../../ui/Progress.svelte';
  import Time from '../../ui/Time.svelte';
  import { hostReaders } from '../volumes/volume';
  import DrainVolumes from './DrainVolumes.svelte';

  let { row, drain }: { row: NodeRow; drain: Drain } = $props();
  const mostShown = 12;
  const allocations = query<NodeAllocation[] | null>(() => path`/v1/node/${row.ID}/allocations`, { topics: ['Allocation'] });
  const isSystem = (allocation: NodeAllocation) => allocation.Job?.Type.startsWith('sys');
  const left = $derived((allocations.data ?? []).filter((each) => isLive(each) && !(drain.IgnoreSystemJobs && isSystem(each))));
  const hasMoved = (allocation: NodeAllocation) =>
    !isLive(allocation) && allocation.DesiredTransition.Migrate && allocation.ModifyTime / 1e6 >= Date.parse(drain.StartedAt);
  const gone = $derived((allocations.data ?? []).filter(hasMoved).length);

  function reason(allocation: NodeAllocation): string {
    const group = allocation.Job?.TaskGroups.find((each) => each.Name === allocation.TaskGroup);
    const budget = group?.DisruptionBudget ? ', and its disruption budget can spare it' : '';
    if (allocation.DesiredStatus !== 'run') {
      return 'is being stopped';
    }
    if (isSystem(allocation)) {
      return 'stops after all others have left';
    }
    if (allocation.Job?.Type === 'batch') {
      return 'ends by itself, or at the deadline';
    }
    if (allocation.Volumes?.some((volume) => volume.ID && !volume.PluginID)) {
      return drain.MoveVolumes
        ? 'leaves with its volume, or is stopped at the deadline'
        : 'cannot leave its volume, and is stopped at the deadline';
    }
    if (allocation.DesiredTransition.Migrate || (group?.Count === 1 && !budget)) {
      return `leaves when it has a place elsewhere${budget}`;
    }
    return `waits until others of its group are healthy elsewhere${budget}`;
  }

  async function cancel(): Promise<string> {
    const { ID, Name } = row;
    await put(path`/v1/node/${ID}/drain`, { DrainSpec: null, MarkEligible: true });
    return `The drain is cancelled, and ${Name} is open for new work.`;
  }
</script>

<Card title="Drain in progress">
  {#snippet actions()}
    {#if session.mayOn('Node', 'write')}<Action label="Cancel drain" small run={cancel} />{/if}
  {/snippet}
  <Loaded query={allocations} what="what is left">
    <div class="stack tight">
      <Progress label="Drain" done={gone} total={gone + left.length} />
      <p class="muted">
        {gone} moved, {count(left.length, 'instance')} to go. It began <Time at={drain.StartedAt} />, and
        {#if dateOf(drain.ForceDeadline)}its deadline is <Time at={drain.ForceDeadline} />.{:else}has no deadline.{/if}
        {#if row.Status === 'down'}The node is down, so the drain ends when it comes back or is purged.{/if}
      </p>
    </div>
    {#if left.length > 0}
      <div class="stack tight">
        {#each left.slice(0, mostShown) as allocation (allocation.ID)}
          <p>
            <a href={links.instance(allocation.ID)}>{instanceName(allocation.Name)}</a>
            <span class="muted">{reason(allocation)}</span>
          </p>
        {/each}
        {#if left.length > mostShown}<span class="muted">and {left.length - mostShown} more</span>{/if}
      </div>
    {/if}
  </Loaded>
</Card>
{#if drain.MoveVolumes && hostReaders().length > 0}<DrainVolumes {row} {drain} />{/if}
