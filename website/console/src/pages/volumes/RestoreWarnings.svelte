<!-- @component What the data of a backup does not fit any more: later releases, and a later password. -->
<script lang="ts">
  import type { RestorePlan } from '../../api/backups';
  import Notice from '../../ui/Notice.svelte';

  let { plan }: { plan: RestorePlan } = $props();
</script>

{#each plan.Warnings ?? [] as warning (warning)}<Notice tone="warn">{warning}</Notice>{/each}
{#if plan.EarlierPassword}
  <Notice tone="warn" title="This backup of {plan.EarlierPassword} may have an earlier password">
    Its apps may be locked out after the restore, until you run
    <code>steppe db password -namespace {plan.Volume.Namespace} {plan.EarlierPassword}</code>.
  </Notice>
{/if}
