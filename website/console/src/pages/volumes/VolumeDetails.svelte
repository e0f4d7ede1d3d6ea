<script lang="ts">
  import { Trash2 } from 'lucide';
  import { remove, url } from '../../api/client';
  import { isLive } from '../../api/instances';
  import type { StoredVolume } from '../../api/volumes';
  import { bytes, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Time from '../../ui/Time.svelte';
  import { routeOf, type Volume } from './volume';

  let { volume, onclose }: { volume: Volume; onclose: () => void } = $props();
  let typed = $state('');
  const { host, csi, Namespace: namespace } = $derived(volume);
  const mayRead = $derived(host || session.may(namespace, 'csi-read-volume', 'csi-write-volume', 'csi-mount-volume'));
  const whole = query<StoredVolume>(() => mayRead && url(routeOf(volume), { namespace }), { topics: ['Allocation'] });
  const users = $derived(whole.data?.Allocations?.filter(isLive) ?? []);
  const problems = $derived([
    csi?.Problem,
    ...(csi?.Attachments ?? []).map((each) => each.Problem && `on ${each.NodeName}: ${each.Problem}`),
  ]);

  async function destroy(): Promise<string> {
    const { Name } = volume;
    await remove(url(routeOf(volume) + (csi ? '/delete' : ''), { namespace }));
    onclose();
    return `${Name} is deleted.`;
  }
</script>

{#snippet created()}<Time at={volume.CreateTime} />{/snippet}
{#snippet usedBy()}
  <Loaded query={whole} what="its users">
    <div>
      {#each users as user, i (i)}
        <div><a href={links.instance(user.ID)}>{user.Name}</a> <span class="muted">on {user.NodeName}</span></div>
      {:else}
        No instance
      {/each}
    </div>
  </Loaded>
{/snippet}

<Dialog title="Volume {volume.Name}" large {onclose}>
  <div class="stack">
    {#each problems as problem, i (i)}
      {#if problem}<Notice tone="warn">{sentence(problem)}</Notice>{/if}
    {/each}
    <Facts
      facts={[
        ['Kind', `${sentence(volume.kind)} volume`],
        ['Status', volume.State],
        ['Namespace', namespace],
        ['Node', host?.NodeName, host && session.mayOn('Node', 'read') ? links.node(host.NodeID) : undefined],
        ['Path', host?.HostPath],
        ['Plugin', volume.kind === 'CSI' && volume.PluginID],
        [volume.kind === 'NFS' ? 'Export' : 'External ID', csi?.ExternalID],
        ['Access', csi?.AccessMode],
        ['Attached to', csi?.Attachments?.map((each) => `${each.NodeName} (${each.State})`).join(', ')],
        ['Size', volume.size > 0 && bytes(volume.size)],
        ['Used by', mayRead && usedBy],
        ['Kept for', host?.KeptBy?.join(', ')],
        ['Created', volume.CreateTime > 0 && created],
        ['ID', host?.ID],
      ]}
    />
    {#if whole.data && session.may(namespace, host ? 'host-volume-delete' : 'csi-write-volume')}
      <div class="row">
        <Action
          label="Delete"
          icon={Trash2}
          kind="danger"
          title="Delete {volume.Name}?"
          confirm="Delete the volume"
          disabled={users.length > 0}
          ready={!volume.ownsData || typed === volume.Name}
          onopen={() => (typed = '')}
          run={destroy}
        >
          {#if volume.ownsData}
            <Notice tone="bad" title="All its data is destroyed">This cannot be undone, and Steppe keeps no copy.</Notice>
            <Field label="Type {volume.Name} to confirm"><input autocomplete="off" bind:value={typed} /></Field>
          {:else}
            <p>Steppe forgets the volume. Its data stays where it is.</p>
          {/if}
        </Action>
        {#if users.length > 0}<span class="muted small">It can be deleted once no instance uses it.</span>{/if}
      </div>
    {/if}
  </div>
</Dialog>
