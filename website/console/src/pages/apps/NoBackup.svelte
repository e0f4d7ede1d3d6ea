<!-- @component The way to release while no backup can be made. -->
<script lang="ts">
  import Field from '../../ui/Field.svelte';

  let { checked = $bindable() }: { checked: boolean } = $props();
</script>

<Field label="Release without a backup" hint="For when backups fail. What a migration changes then cannot be restored." inline>
  <input type="checkbox" bind:checked />
</Field>
