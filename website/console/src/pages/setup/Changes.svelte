<!-- @component The plan of an edit. -->
<script lang="ts">
  import { nounOf, type Planned } from '../../api/declared';
  import { sentence } from '../../lib/format';
  import Notice from '../../ui/Notice.svelte';

  let { plan }: { plan: Planned } = $props();
  const fields = $derived(plan.Steps.flatMap(({ Fields }) => Fields ?? []));
</script>

{#if plan.Steps.every(({ Verb }) => Verb === 'unchanged')}<p class="muted">Nothing has changed yet.</p>{/if}
{#if fields.length > 0}
  <ul aria-label="What changes">
    {#each fields as { Path, Old, New } (Path)}
      <li>{sentence(nounOf(Path))}: <span class="mono">{Old ? `${Old} → ` : ''}{New || 'its default'}</span></li>
    {/each}
  </ul>
{/if}
{#each [...(plan.Unmet ?? []), ...(plan.Warnings ?? [])] as text, i (i)}<Notice tone="warn">{sentence(text)}</Notice>{/each}

<style>
  li {
    overflow-wrap: anywhere;
  }
</style>
