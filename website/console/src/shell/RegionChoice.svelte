<script lang="ts">
  import { query } from '../lib/query.svelte';
  import { showRegion } from '../lib/region';

  let { names }: { names: string[] } = $props();
  const shown = query<{ Name: string }>(() => '/v1/region?stale=true');

  async function choose(select: HTMLSelectElement): Promise<void> {
    const name = select.value;
    select.value = shown.data?.Name ?? '';
    await showRegion(name);
  }
</script>

<select aria-label="Region" value={shown.data?.Name ?? ''} onchange={(event) => choose(event.currentTarget)}>
  {#each names as name (name)}<option value={name}>Region {name}</option>{/each}
</select>
