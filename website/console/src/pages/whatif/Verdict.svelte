<!-- @component A simulation's result in a few sentences. -->
<script lang="ts">
  import type { Forecast, Fullness, Outcome } from '../../api/insight';
  import { count, duration, sentence } from '../../lib/format';
  import Notice from '../../ui/Notice.svelte';

  let { forecast }: { forecast: Forecast } = $props();
  const groups = $derived(forecast.Groups ?? []);
  const sum = (of: (group: Outcome) => number) => groups.reduce((total, group) => total + of(group), 0);
  const stranded = $derived(sum((group) => Math.max(0, group.Pending - group.Waited)));
  const risks = $derived(forecast.Risks ?? []);
  const isDown = $derived(risks.some(({ Down }) => Down));
  const effects = $derived(
    [
      [sum((group) => group.Move), 'would move'],
      [sum((group) => group.Start), 'would start'],
      [sum((group) => group.Stop), 'would stop'],
      [forecast.Stays, 'would stay'],
    ].filter(([n]) => n),
  );

  function reserved(pools: Fullness[] | null, resource: 'CPU' | 'Memory'): string {
    const nodes = (pools ?? []).reduce((total, pool) => total + pool.Nodes, 0);
    const weighted = (pools ?? []).reduce((total, pool) => total + pool.Nodes * pool[resource].Average, 0);
    return nodes > 0 ? `${Math.round(weighted / nodes)}%` : 'no nodes';
  }
</script>

<Notice
  tone={stranded > 0 || isDown ? 'bad' : risks.length > 0 ? 'warn' : 'good'}
  title={stranded > 0
    ? `${count(stranded, 'instance')} would have no place`
    : risks.length > 0
      ? 'This has a cost'
      : 'No instance would lose its place'}
>
  {#each risks as { Text }, i (i)}<p>{sentence(Text)}.</p>{/each}
  <p>
    {#if effects.length > 0}Instances: {effects.map((effect) => effect.join(' ')).join(', ')}.{/if}
    {#if forecast.Lasts > 0}It would take about {duration(forecast.Lasts)}.{/if}
    Reserved memory: {reserved(forecast.Before, 'Memory')} → {reserved(forecast.After, 'Memory')}. Reserved CPU:
    {reserved(forecast.Before, 'CPU')} → {reserved(forecast.After, 'CPU')}.
  </p>
</Notice>
{#if forecast.Brake?.Engages}
  <Notice tone="warn">
    So many nodes would vanish at once that the cluster gives them up slowly, in case it is the network.
  </Notice>
{/if}
{#each [...(forecast.Warnings ?? []), ...(forecast.Unended ? [forecast.Unended] : [])] as warning, i (i)}
  <Notice tone="warn">{sentence(warning)}</Notice>
{/each}
