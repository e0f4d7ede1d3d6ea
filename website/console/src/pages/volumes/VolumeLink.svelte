<script lang="ts">
  import { volumeName } from '../../lib/format';
  import InNamespace from '../../ui/InNamespace.svelte';
  import { pageOf, type Volume } from './volume';

  let { volume }: { volume: Pick<Volume, 'ID' | 'Namespace' | 'Name' | 'csi'> } = $props();
</script>

<a href={pageOf(volume)} title={volume.Name}>{volumeName(volume.Name)}</a>
<InNamespace namespace={volume.Namespace} />
