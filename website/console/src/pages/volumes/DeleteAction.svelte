<script lang="ts">
  import { Trash2 } from 'lucide';
  import { remove, url } from '../../api/client';
  import { isLive } from '../../api/instances';
  import { links } from '../../lib/links';
  import { router } from '../../lib/router.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Time from '../../ui/Time.svelte';
  import { routeOf, type Volume } from './volume';

  let { volume }: { volume: Volume } = $props();
  let typed = $state('');
  let forever = $state(false);
  const canKeep = $derived(volume.host?.PluginID === 'mkdir');
  const keeps = $derived(canKeep && !forever);
  const isUsed = $derived(volume.Allocations?.some(isLive) ?? false);

  async function destroy(): Promise<string> {
    const { Name, Namespace, csi } = volume;
    await remove(
      url(routeOf(volume) + (csi ? '/delete' : ''), {
        namespace: Namespace,
        trash: keeps || undefined,
        forever: forever || undefined,
      }),
    );
    router.go(links.volumes());
    return keeps ? `${Name} is in the trash.` : `${Name} is deleted.`;
  }
</script>

<Action
  label="Delete"
  icon={Trash2}
  kind="danger"
  title="Delete {volume.Name}?"
  confirm="Delete the volume"
  ready={!isUsed && (keeps || !volume.ownsData || typed === volume.Name)}
  onopen={() => ([typed, forever] = ['', false])}
  run={destroy}
>
  {#if isUsed}
    <p>It can be deleted once no instance uses it.</p>
  {:else if keeps}
    <p>
      It goes to the trash, from where you can bring it back with its data. Until it is erased, it takes its space on the node.
    </p>
  {:else if volume.ownsData}
    <Notice tone="bad" title="All its data is destroyed">
      {#if volume.host?.LastBackup}
        Only its backups stay, until they expire. The newest was made <Time at={volume.host.LastBackup} />.
      {:else}
        This cannot be undone, and Steppe keeps no copy.
      {/if}
    </Notice>
    <Field label="Type {volume.Name} to confirm"><input autocomplete="off" bind:value={typed} /></Field>
  {:else}
    <p>Steppe forgets the volume. Its data stays where it is.</p>
  {/if}
  {#if canKeep && !isUsed}<Field label="Erase it now" inline><input type="checkbox" bind:checked={forever} /></Field>{/if}
</Action>
