<!-- @component What the servers expect a drain to do. -->
<script lang="ts">
  import { path, put, url } from '../../api/client';
  import type { Fate, Forecast, Outcome } from '../../api/insight';
  import { isLive } from '../../api/instances';
  import type { NodeAllocation } from '../../api/nodes';
  import { count, instanceName, readable, sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import { canMove, hostVolumes } from '../volumes/volume';

  interface Props {
    id: string;
    spec: { Deadline: number; IgnoreSystemJobs: boolean };
    moveVolumes: boolean;
  }

  let { id, spec, moveVolumes }: Props = $props();
  const forecast = query(() => url('/v1/whatif', { id, ...spec }), {
    load: (_, signal) => put<Forecast>('/v1/whatif', { Drain: [{ Node: id, ...spec }] }, { signal }),
  });

  // The servers' forecast leaves volumes where they are, so it counts the instances that would follow them as waiting.
  const volumes = hostVolumes();
  const movable = $derived((volumes.data ?? []).filter((volume) => volume.NodeID === id && canMove(volume)));
  const allocations = query<NodeAllocation[] | null>(() => moveVolumes && path`/v1/node/${id}/allocations`, {
    topics: ['Allocation'],
  });
  const followers = $derived((allocations.data ?? []).filter(follows));

  function follows(allocation: NodeAllocation): boolean {
    const claims = allocation.Volumes?.filter((claim) => !claim.PluginID) ?? [];
    const allMove = claims.length > 0 && claims.every((claim) => movable.some((volume) => volume.ID === claim.ID));
    return allMove && isLive(allocation) && allocation.Job?.Type === 'service';
  }

  function strandedOf({ Namespace, JobID, Group, Pending, Waited }: Outcome): number {
    const own = followers.filter((each) => each.Namespace === Namespace && each.JobID === JobID && each.TaskGroup === Group);
    return Pending - Waited - own.length;
  }

  const groups = $derived(forecast.data?.Groups ?? []);
  const stranded = $derived(groups.filter((group) => strandedOf(group) > 0));
  const waiting = $derived(stranded.reduce((sum, group) => sum + strandedOf(group), 0));
  const moving = $derived(groups.reduce((sum, group) => sum + group.Move, 0));
  const fates = $derived(
    (forecast.data?.Allocs ?? [])
      .filter((fate) => fate.NodeID === id)
      .map((fate): Fate => (followers.some((each) => each.ID === fate.AllocID) ? { ...fate, What: 'moves', ToName: '' } : fate))
      .toSorted((a, b) => Number(b.What === 'pending') - Number(a.What === 'pending')),
  );

  function outcome({ What, ToName }: Fate): string {
    if (What === 'pending') {
      return 'has to wait';
    }
    if (ToName) {
      return `moves to ${ToName}`;
    }
    return What === 'moves' ? 'follows its volume' : What;
  }

  function advice({ JobID, Remedies }: Outcome): string {
    const remedy = Remedies?.find(({ Steps }) => !Steps?.some((step) => step.Nodes?.includes(id)));
    return remedy ? `For ${JobID}: ${readable(remedy.Text)}.` : `No other node can take ${JobID}.`;
  }
</script>

<Loaded query={forecast} what="the forecast">
  {#snippet children({ Warnings, Unended })}
    {#if waiting > 0}
      <Notice tone="warn" title="{count(waiting, 'instance')} would have nowhere to go">
        {#each stranded.slice(0, 3) as group, i (i)}
          <p>{advice(group)}</p>
        {/each}
      </Notice>
    {:else if followers.length > 0}
      <Notice title="{count(moving + followers.length, 'instance')} would move">
        A volume waits until another node has room for its app.
      </Notice>
    {:else}
      <Notice
        tone="good"
        title={moving > 0 ? `${count(moving, 'instance')} would move, and there is room for all` : 'Nothing would have to move'}
      />
    {/if}
    {#if movable.length > 0}
      <p class="muted">
        {moveVolumes ? 'Volumes that move' : 'Volumes that stay'}: {movable.map((volume) => volume.Name).join(', ')}.
      </p>
    {/if}
    {#each [...(Warnings ?? []), ...(Unended && !moveVolumes ? [Unended] : [])] as warning, i (i)}
      <p class="muted small">{sentence(warning)}</p>
    {/each}
    {#if fates.length > 0}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls by keyboard) -->
      <ul class="list" aria-label="Forecast" tabindex="0">
        {#each fates as fate, i (i)}
          <li class="row">
            <span class="grow">{instanceName(fate.Name)}</span>
            <Status
              word={outcome(fate)}
              tone={fate.What === 'pending' ? 'warn' : fate.What === 'moves' || fate.ToName ? 'busy' : 'neutral'}
              plain
            />
          </li>
        {/each}
      </ul>
    {/if}
  {/snippet}
</Loaded>

<style>
  ul {
    max-height: 22vh;
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
    overflow-y: auto;
  }

  ul > li {
    padding-block: 6px;
  }
</style>
