<!-- @component Restarts the instances that run, one after the other. -->
<script lang="ts">
  import { RotateCw } from 'lucide';
  import { messageOf } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import { count, instanceName } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { runs } from '../apps/app';
  import { restart } from './operations';

  let { name, instances, small, opens }: { name: string; instances: InstanceRow[]; small?: boolean; opens?: string } = $props();
  let progress = $state('');

  async function restartAll(): Promise<string> {
    const all = instances.filter(runs);
    const message = `Restarted ${count(all.length, 'instance')} of ${name}.`;
    for (const [i, instance] of all.entries()) {
      progress = `Restarting ${instanceName(instance.Name)} (${i + 1} of ${all.length})`;
      try {
        await restart(instance);
      } catch (error) {
        throw new Error(`${messageOf(error)}. Restarted before it: ${i}. Left alone: ${all.length - i - 1}.`, { cause: error });
      } finally {
        progress = '';
      }
    }
    return message;
  }
</script>

<svelte:window onbeforeunload={(event) => progress && event.preventDefault()} />

{#if instances.some(runs) || progress}
  <Action label="Restart" {opens} {small} icon={small ? undefined : RotateCw} title="Restart {name}?" run={restartAll}>
    <p>
      Its running instances restart on their nodes, one after the other. If one does not come back, the rest are left alone. Keep
      this tab open until it is done.
    </p>
    {#if progress}<Notice tone="busy">{progress}</Notice>{/if}
  </Action>
{/if}
