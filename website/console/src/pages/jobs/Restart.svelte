<!-- @component Starts the operation that restarts the instances of a job, or of one of its groups. -->
<script lang="ts">
  import { RotateCw } from 'lucide';
  import { put } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import { jobURL } from '../../api/jobs';
  import type { Operation } from '../../api/operations';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { runs } from '../apps/app';
  import { announceEnd } from '../operations/announce';

  interface Props {
    job: { ID: string; Namespace: string };
    group?: string;
    name: string;
    instances: InstanceRow[];
    small?: boolean;
    opens?: string;
  }

  let { job, group, name, instances, small, opens }: Props = $props();
  let warnings: string[] = $state([]);

  const send = (DryRun: boolean) =>
    put<{ Warnings?: string[]; Operation: Operation }>(jobURL(job, 'restart'), { Groups: group ? [group] : [], DryRun });

  async function plan(): Promise<void> {
    warnings = [];
    warnings = (await send(true).catch(() => undefined))?.Warnings ?? []; // the restart itself shows a refusal
  }

  async function start(): Promise<string> {
    void announceEnd((await send(false)).Operation, `Restarted ${name}.`);
    return `${name} is restarting.`;
  }
</script>

{#if instances.some(runs)}
  <Action label="Restart" {opens} {small} icon={small ? undefined : RotateCw} title="Restart {name}?" onopen={plan} run={start}>
    <p>
      Its instances restart one after the other. Where two may run, a successor starts first. If one does not come back, the rest
      are left alone.
    </p>
    {#each warnings as warning (warning)}<Notice tone="warn">Note that {warning}.</Notice>{/each}
  </Action>
{/if}
