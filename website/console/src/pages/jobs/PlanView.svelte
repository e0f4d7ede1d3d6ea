<!-- @component What registering a job would do: to its instances, and to its settings. -->
<script lang="ts">
  import type { PlacementFailure, Plan } from '../../api/jobs';
  import { count, readable, sentence } from '../../lib/format';
  import Notice from '../../ui/Notice.svelte';
  import DiffView from './DiffView.svelte';

  let { plan }: { plan: Plan } = $props();
  const mostNodes = 6;
  const groups = $derived(Object.entries(plan.Annotations?.DesiredTGUpdates ?? {}));
  const nodes = $derived([...new Set(plan.Placements?.map((placement) => placement.NodeName))].sort());

  function effects(group: string, updates: Record<string, number>): string {
    // Ignore and DestructiveUpdate count only the first step of a rollout.
    const replaced = plan.Replaced?.filter((instance) => instance.TaskGroup === group).length || (updates.DestructiveUpdate ?? 0);
    const later = replaced - (updates.DestructiveUpdate ?? 0);
    const all: [number | undefined, string][] = [
      [updates.Canary, updates.Canary === 1 ? 'canary first' : 'canaries first'],
      [updates.Place, 'to start'],
      [replaced, 'to replace'],
      [updates.InPlaceUpdate, 'to update in place'],
      [updates.Migrate, 'to move'],
      [updates.Stop, 'to stop'],
      [updates.Preemptions, 'of other jobs to preempt'],
      [(updates.Ignore ?? 0) - later, 'unchanged'],
    ];
    const parts = all.filter(([n = 0]) => n > 0).map(([n, words]) => `${n} ${words}`);
    return parts.join(', ') || 'no instance starts now';
  }

  function reasons(failure: PlacementFailure): string[] {
    return [
      ...(failure.Waits ?? []).map((text) => text.replace(/: there is no such job yet$/, '')), // the same files may create it
      ...(failure.Gang ? [failure.Gang] : []),
      ...(failure.QuotaExhausted ?? []).map((what) => `the quota is used up: ${what}`),
      ...Object.entries(failure.DimensionExhausted ?? {}).map(([what, n]) => `${what} is used up on ${count(n, 'node')}`),
      ...Object.entries(failure.ConstraintFiltered ?? {}).map(([why, n]) => `${count(n, 'node')} ruled out: ${why}`),
    ];
  }
</script>

<div class="stack tight">
  {#each groups as [name, updates] (name)}
    <p><span class="muted">Instances{groups.length > 1 ? ` of ${name}` : ''}:</span> {effects(name, updates)}</p>
  {/each}
  {#if nodes.length > 0}
    <p>
      <span class="muted">Nodes:</span>
      {nodes.slice(0, mostNodes).join(', ')}{nodes.length > mostNodes ? ` and ${nodes.length - mostNodes} more` : ''}
    </p>
  {/if}
  {#each Object.entries(plan.FailedTGAllocs ?? {}) as [name, failure] (name)}
    <Notice
      tone={failure.Waits ? 'neutral' : 'warn'}
      title="{count(failure.CoalescedFailures + 1, 'instance')} of {name} would wait"
    >
      {#each reasons(failure) as reason, i (i)}<p>{readable(sentence(reason))}</p>{/each}
      {#if failure.Remedies?.[0]}<p>What would help: {readable(failure.Remedies[0])}</p>{/if}
    </Notice>
  {/each}
  {#if plan.Warnings}<Notice tone="warn">{plan.Warnings}</Notice>{/if}
  {#if plan.Note}<p class="muted">{plan.Note}</p>{/if}
  {#if plan.Diff?.Type === 'Edited'}<DiffView diff={plan.Diff} />{/if}
</div>
