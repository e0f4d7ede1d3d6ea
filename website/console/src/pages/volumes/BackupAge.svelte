<script lang="ts">
  import type { HostVolume } from '../../api/volumes';
  import CopyAge from './CopyAge.svelte';
  import { isBackedUp } from './volume';

  let { host }: { host: HostVolume | undefined } = $props();
</script>

<!-- The age of an earlier backup would look as if the volume were still covered. -->
{#if host && isBackedUp(host)}
  <CopyAge at={host.LastBackup} problem={host.BackupProblem} otherwise="none yet" />
{:else}
  <span class="muted">not covered</span>
{/if}
