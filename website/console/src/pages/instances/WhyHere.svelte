<!-- @component How the scheduler rated the best nodes when it placed an instance. -->
<script lang="ts">
  import { path, url } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import type { Placement, Score } from '../../api/instances';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';

  let { row }: { row: InstanceRow } = $props();
  const placement = query<Placement>(() => url(path`/v1/explain/allocation/${row.ID}`, { namespace: row.Namespace }));
  const choice = $derived(placement.data?.Groups?.flatMap((group) => group.Chosen ?? []).find((each) => each.AllocID === row.ID));
  const scores = $derived(choice?.Then?.slice(0, 4) ?? []);
  const best = $derived(Math.max(0.01, ...scores.map((score) => score.Final)));

  const drawbacks: Record<string, string> = {
    'job-anti-affinity': 'already ran this app',
    'volume-spread': 'had more volumes',
    'node-reschedule-penalty': 'it had failed there',
    'node-affinity': 'the job would rather avoid it',
    'allocation-spread': 'less evenly spread',
  };

  function remark(score: Score): string {
    const against = Object.entries(score.Components ?? {}).filter(([, value]) => value < 0);
    return score.Chosen ? 'chosen' : against.map(([name]) => drawbacks[name] ?? name).join(', ');
  }
</script>

<Card title="Why on {row.NodeName}">
  <Loaded query={placement} what="the reasons">
    <p class="muted">
      {#if scores.length > 1 && scores.some((score) => score.Chosen && score.Final === scores[0]?.Final)}
        Of the nodes with room, this one suited it best.
      {:else if scores.length > 1}
        These were the ratings when its group began to be placed. The instances placed before it then changed them.
      {:else if scores.length === 1}
        No other node was rated when it was placed.
      {:else}
        No ratings were kept of its placement.
      {/if}
    </p>
    {#if scores.length > 1}
      <div class="scores">
        {#each scores as score, i (i)}
          <span>{score.NodeName} <span class="muted small">{remark(score)}</span></span>
          <span class="bar">
            <i class={{ chosen: score.Chosen }} style:width="{(100 * Math.max(0, score.Final)) / best}%"></i>
          </span>
          <span class="muted small figure">{score.Final.toFixed(2)}</span>
        {/each}
      </div>
    {/if}
    {#if choice?.Unfit}<Notice tone="warn" title="It would not be placed there now">{choice.Unfit}</Notice>{/if}
  </Loaded>
</Card>

<style>
  .scores {
    display: grid;
    grid-template-columns: fit-content(55%) 1fr auto;
    align-items: center;
    gap: var(--s2) var(--s3);
  }

  .bar,
  i {
    display: block;
    height: 8px;
    border-radius: 4px;
    background: var(--sunken);
  }

  i {
    background: var(--line-strong);
  }

  .chosen {
    background: var(--accent);
  }

  .figure {
    text-align: end;
    font-variant-numeric: tabular-nums;
  }
</style>
