<!-- @component The output of one task, such as a build. It is read only while it is unfolded. -->
<script lang="ts">
  import { session } from '../../lib/session.svelte';
  import LogLines from './LogLines.svelte';
  import { Log } from './output.svelte';

  let { label, id, namespace, task }: { label: string; id: string; namespace: string; task: string } = $props();
  let open = $state(false);
  // The property is read anew with each answer of the servers, and only another value begins another log.
  const shownID = $derived(open ? id : '');
  const log = $derived(shownID ? new Log('') : undefined);

  $effect(() => log?.follow([{ id, namespace, task, label: task, hasEnded: false }]));
  $effect(() => {
    const current = log;
    return () => current?.follow([]);
  });
</script>

{#if id && session.may(namespace, 'read-logs', 'read-fs')}
  <details bind:open>
    <summary class="small">{label}</summary>
    {#if log?.states[0]?.state === 'lost'}<p class="muted">The log cannot be read: {log.states[0].problem}</p>{/if}
    {#if log?.states[0]?.state === 'removed'}<p class="muted">Its node has removed this log.</p>{/if}
    {#if log}{#key log}<LogLines {log} labelled={false} />{/key}{/if}
  </details>
{/if}

<style>
  details {
    --log-height: 280px;
  }

  [open] summary {
    margin-bottom: var(--s2);
  }
</style>
