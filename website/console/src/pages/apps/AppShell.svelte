<!-- @component A shell in one of an app's instances. -->
<script lang="ts">
  import { SquareTerminal } from 'lucide';
  import type { AppStatus } from '../../api/apps';
  import { instanceName } from '../../lib/format';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Terminal from '../instances/Terminal.svelte';
  import { instancesOf, mainOf, runs } from './app';

  let { status }: { status: AppStatus } = $props();
  const running = $derived(instancesOf(status.Processes ?? []).filter(runs));
  const id = $derived(router.param('instance'));
  const chosen = $derived(running.find(({ ID }) => ID === id));
  const services = $derived(
    status.Settings.Services?.filter(({ Job, Group }) => Job === chosen?.JobID && Group === chosen.TaskGroup),
  );

  // The choice is kept in the address, so that a release never moves what is being typed to another instance.
  $effect(() => {
    const first = running.find(({ JobID }) => JobID === mainOf(status.Settings)?.Job) ?? running[0];
    if (!id && first) {
      router.setParams({ instance: first.ID });
    }
  });
</script>

{#if running.some(({ ID }) => ID !== id)}
  <div class="row">
    <select aria-label="Instance" bind:value={() => id, (instance) => router.setParams({ instance })}>
      {#if !chosen}<option value={id}>An instance that has ended</option>{/if}
      {#each running as { ID, Name, NodeName } (ID)}<option value={ID}>{instanceName(Name)} on {NodeName}</option>{/each}
    </select>
  </div>
{/if}
{#if id}
  {#key id}<Terminal {id} namespace={status.Namespace} running={services?.map(({ Task }) => Task) ?? []} />{/key}
{:else}
  <Card><Empty icon={SquareTerminal} title="No instance runs">A shell opens inside a running instance.</Empty></Card>
{/if}
