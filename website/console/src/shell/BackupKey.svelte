<!-- @component Shows the key of new backups above every page, until the viewer has stored it. -->
<script lang="ts">
  import { backupKey } from '../lib/backupkey.svelte';
  import Secret from '../ui/Secret.svelte';
</script>

{#if backupKey.text}
  <Secret
    title="The key of your backups"
    text={backupKey.text}
    hint="Keep it outside the cluster, with the backups’ address. Nothing can be restored without it."
    vital
    onclose={() => (backupKey.text = '')}
  />
{/if}
