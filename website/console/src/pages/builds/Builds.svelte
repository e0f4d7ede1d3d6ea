<script lang="ts">
  import Page from '../../ui/Page.svelte';
  import BuildList from './BuildList.svelte';
</script>

<Page title="Builds" lead="The images that the cluster has built. An app's own page has its repository and its previews.">
  <BuildList namespace="*" most={100} />
</Page>
