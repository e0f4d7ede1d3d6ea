<!-- @component What the region copies from an authoritative one. It shows nothing if it follows none. -->
<script lang="ts">
  import { sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Time from '../../ui/Time.svelte';

  interface Region {
    Replication?: { Source: string; CheckedAt: number; Paused?: string; Skipped?: string[]; Kept?: string[] };
    Problem?: string;
    Copies?: Record<string, number>;
  }

  const region = query<Region>(() => '/v1/region', { minor: true });
  const copying = $derived(region.data?.Replication);
  const problem = $derived(copying?.Paused ?? region.data?.Problem);
  const counts = $derived(Object.entries(region.data?.Copies ?? {}).map(([kind, n]) => `${kind} ${n}`));
</script>

{#snippet checked()}<Time at={copying?.CheckedAt} />{/snippet}

{#if copying}
  {#if problem}<Notice tone="warn" title="The copies are not current">{sentence(problem)}</Notice>{/if}
  <Card title="Copies from region {copying.Source}">
    <Facts
      facts={[
        ['Checked', checked],
        ['Copies', counts.join(', ')],
        ['Not copied', copying.Skipped?.join('; ')],
        ['Lost there, and kept here', copying.Kept?.join('; ')],
      ]}
    />
  </Card>
{/if}
