<script lang="ts">
  import type { Policy } from '../../api/access';
  import { path } from '../../api/client';
  import { query } from '../../lib/query.svelte';
  import Code from '../../ui/Code.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import EditObject from '../setup/EditObject.svelte';

  let { name }: { name: string } = $props();
  const object = $derived({ Kind: 'policy', Name: name });
  const policy = query<Policy>(() => path`/v1/acl/policy/${name}`);
</script>

<Loaded query={policy} what="its rules">
  {#snippet children(existing)}
    <Code text={existing.Rules ?? ''} />
    <div class="row">
      <EditObject {object} label="Edit" />
      <EditObject {object} verb="Delete" label="Delete" />
    </div>
  {/snippet}
</Loaded>
