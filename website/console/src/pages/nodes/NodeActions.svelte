<script lang="ts">
  import { Ban, CircleCheck, Trash2 } from 'lucide';
  import { path, put } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import { router } from '../../lib/router.svelte';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import DrainAction from './DrainAction.svelte';
  import LostAction from './LostAction.svelte';

  let { row }: { row: NodeRow } = $props();

  async function admit(open: boolean): Promise<string> {
    await put(path`/v1/node/${row.ID}/eligibility`, { Eligibility: open ? 'eligible' : 'ineligible' });
    return `${row.Name} is ${open ? 'open for' : 'closed to'} new work.`;
  }

  async function purge(): Promise<string> {
    const { ID, Name } = row;
    await put(path`/v1/node/${ID}/purge`);
    router.go('/ui/clients');
    return `${Name} is purged.`;
  }
</script>

{#if !row.Drain}
  {#if row.SchedulingEligibility === 'eligible'}
    <Action label="Close to new work" icon={Ban} run={() => admit(false)} />
  {:else}
    <Action label="Open for new work" icon={CircleCheck} run={() => admit(true)} />
  {/if}
  {#if row.Status === 'ready'}<DrainAction {row} />{/if}
{/if}
{#if row.Status === 'down' || row.Status === 'disconnected'}
  <LostAction {row} />
  <Action label="Purge" icon={Trash2} kind="danger" title="Purge {row.Name}?" run={purge}>
    <p>The cluster forgets this node and locks it out. All its instances are replaced, even those that were waiting for it.</p>
    <Notice tone="warn">
      Make sure that the machine is off. Apps that need one of its volumes wait until the data is on another node.
    </Notice>
  </Action>
{/if}
