<!-- @component Opens a shell in an instance that runs. -->
<script lang="ts">
  import { SquareTerminal } from 'lucide';
  import type { InstanceRow } from '../../api/cluster';
  import { links } from '../../lib/links';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';

  let { instances }: { instances: InstanceRow[] } = $props();
  const instance = $derived(
    instances.find((each) => each.Standing.Word === 'running' && each.DesiredStatus === 'run') ??
      instances.find((each) => each.ClientStatus === 'running'),
  );
  const href = $derived(instance && session.may(instance.Namespace, 'alloc-exec') && links.instance(instance.ID, 'terminal'));

  $effect(() => {
    if (href && router.param('do') === 'shell') {
      router.replace(href);
    }
  });
</script>

{#if href}<Button label="Shell" icon={SquareTerminal} {href} />{/if}
