<!-- @component What the data of a backup does not fit any more: later releases. -->
<script lang="ts">
  import type { RestorePlan } from '../../api/backups';
  import Notice from '../../ui/Notice.svelte';

  let { plan }: { plan: RestorePlan } = $props();
</script>

{#each plan.Warnings ?? [] as warning (warning)}<Notice tone="warn">{warning}</Notice>{/each}
