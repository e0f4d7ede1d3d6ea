<!-- @component Chooses how far back a view goes. Read the choice with period(), and give it the same arguments. -->
<script lang="ts" module>
  import { router } from '../lib/router.svelte';

  const periods = [
    ['15m', '15 minutes'],
    ['1h', 'hour'],
    ['6h', '6 hours'],
    ['24h', 'day'],
    ['168h', '7 days'],
    ['720h', '30 days'],
  ] as const;

  function upTo(longest: string) {
    return periods.slice(0, periods.findIndex(([since]) => since === longest) + 1);
  }

  /** period returns the parameters for a route of /v1/usage. */
  export function period(usual = '1h', longest = '720h'): { since: string; points: number } {
    const since = router.param('since');
    return { since: upTo(longest).some(([each]) => each === since) ? since : usual, points: 120 };
  }
</script>

<script lang="ts">
  let { usual = '1h', longest = '720h' }: { usual?: string; longest?: string } = $props();
</script>

<select aria-label="Period" bind:value={() => period(usual, longest).since, (since) => router.setParams({ since })}>
  {#each upTo(longest) as [since, label] (since)}
    <option value={since}>Last {label}</option>
  {/each}
</select>

<style>
  select {
    --control: 28px;
    font-size: var(--small);
  }
</style>
