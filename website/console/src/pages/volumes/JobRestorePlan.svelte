<!-- @component What restoring the volumes of a job together would do. -->
<script lang="ts">
  import type { JobRestorePlan } from '../../api/backups';
  import { bytes, volumeName } from '../../lib/format';
  import Notice from '../../ui/Notice.svelte';
  import { stamp } from '../backups/state';
  import RestoreWarnings from './RestoreWarnings.svelte';

  let { plan }: { plan: JobRestorePlan } = $props();
</script>

<Notice tone="warn" title="These volumes are restored together">
  {#each plan.Volumes as { Volume, Restore, LostNodeName } (Volume.ID)}
    <p>
      {volumeName(Volume.Name)} on {Volume.NodeName} gets the backup of {stamp(Restore.Point.At)}, with {bytes(
        Restore.Point.Size,
      )}.
      {#if LostNodeName}What was written on {LostNodeName} since then is given up.{/if}
    </p>
  {/each}
  <p>Once all are fetched, their instances stop for the swap, and start again. The present data is set aside for 30 days.</p>
</Notice>
{#each plan.Volumes as each (each.Volume.ID)}<RestoreWarnings plan={each} />{/each}
{#each plan.Warnings ?? [] as warning (warning)}<Notice tone="warn">{warning}</Notice>{/each}
