<script lang="ts">
  import { Radio, RotateCw, Square } from 'lucide';
  import { path, put, url } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import type { Allocation } from '../../api/instances';
  import { instanceName } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';

  let { row, allocation, tasks }: { row: InstanceRow; allocation: Allocation; tasks: string[] } = $props();
  let task = $state('');
  let signal = $state('SIGHUP');
  const signals = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGKILL', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'];

  async function send(address: string, body: object, message: string): Promise<string> {
    await put(url(address, { namespace: row.Namespace }), body);
    return message;
  }

  const restart = () =>
    send(path`/v1/client/allocation/${row.ID}/restart`, { TaskName: task }, `${instanceName(row.Name)} is restarting.`);
  const notify = () => send(path`/v1/client/allocation/${row.ID}/signal`, { Task: task, Signal: signal }, `Sent ${signal}.`);
  const stop = () => send(path`/v1/allocation/${row.ID}/stop`, {}, `${instanceName(row.Name)} is stopping.`);
</script>

{#snippet choice()}
  {#if tasks.length > 1}
    <Field label="Task">
      <select bind:value={task}>
        <option value="">All running tasks</option>
        {#each tasks as name (name)}<option value={name}>{name}</option>{/each}
      </select>
    </Field>
  {/if}
{/snippet}

{#if row.ClientStatus === 'running'}
  <Action label="Restart" icon={RotateCw} title="Restart {instanceName(row.Name)}?" onopen={() => (task = '')} run={restart}>
    <p>It restarts in place on {row.NodeName}, and does not answer until it is up again.</p>
    {@render choice()}
  </Action>
  <Action
    label="Signal"
    icon={Radio}
    title="Send a signal to {instanceName(row.Name)}"
    confirm="Send"
    onopen={() => ([task, signal] = ['', 'SIGHUP'])}
    run={notify}
  >
    <Field label="Signal" hint="Many servers read their configuration again on SIGHUP. Other programs end.">
      <select bind:value={signal}>
        {#each signals as name (name)}<option>{name}</option>{/each}
      </select>
    </Field>
    {@render choice()}
  </Action>
{/if}
{#if row.DesiredStatus === 'run'}
  <Action
    label="Replace"
    icon={Square}
    kind="danger"
    title="Stop and replace {instanceName(row.Name)}?"
    confirm="Stop and replace"
    run={stop}
  >
    <p>
      This instance stops for good, and a new one takes its place{allocation.Job?.Type.startsWith('sys')
        ? ''
        : ', perhaps on another node'}. To run fewer instances, scale the app instead.
    </p>
  </Action>
{/if}
