<!-- @component Adds or removes a database's replica, or makes that the primary. -->
<script lang="ts">
  import type { Replication } from '../../api/apps';
  import { get, path, put, url } from '../../api/client';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { change } from './app';

  let { name, namespace, pair }: { name: string; namespace: string; pair?: Replication } = $props();
  const want = (Replica: boolean) => change({ Name: name, Namespace: namespace }, { Replica });

  let unreplicated = $state<string[]>([]);

  // If this fails, the switch itself is refused with the cause.
  async function survey(): Promise<void> {
    unreplicated = [];
    unreplicated = await get<string[]>(url(path`/v1/database/${name}/unreplicated`, { namespace })).catch(() => []);
  }

  async function switchOver(): Promise<string> {
    await put(url(path`/v1/database/${name}/switch`, { namespace }), { AcceptLoss: unreplicated.length > 0 });
    return `The replica of ${name} is taking over.`;
  }
</script>

{#if !pair}
  <Action label="Add a replica" small title="Give {name} a replica?" confirm="Add it" run={() => want(true)}>
    <p>The database restarts once. Then each commit waits for a copy on another machine, which takes over if this one fails.</p>
  </Action>
{:else}
  {#if pair.InSync}
    <Action label="Switch over" small title="Make {pair.Replica} the primary of {name}?" onopen={survey} run={switchOver}>
      <p>Writes stop for a moment, and the connections of apps end once. No commit is lost.</p>
      {#if unreplicated.length > 0}
        <Notice tone="bad">The switch loses what a replica never gets: {unreplicated.join(', ')}.</Notice>
      {/if}
    </Action>
  {/if}
  <Action
    label="Remove the replica"
    kind="danger"
    small
    title="Remove the replica of {name}?"
    confirm="Remove it"
    run={() => want(false)}
  >
    <p>The database restarts once. Nothing takes over afterwards if its machine fails.</p>
  </Action>
{/if}
