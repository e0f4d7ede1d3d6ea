<script lang="ts">
  import Page from '../../ui/Page.svelte';
  import OperationList from './OperationList.svelte';
</script>

<Page title="Operations" lead="Restores, new passwords, promotions and reboots. The cluster finishes them, whoever watches.">
  <OperationList namespace="*" most={100} />
</Page>
