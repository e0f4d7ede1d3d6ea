<!-- @component The logs of an app's processes, or of the last instances that ran. -->
<script lang="ts">
  import type { AppStatus } from '../../api/apps';
  import type { InstanceRow } from '../../api/cluster';
  import { instanceRows } from '../../lib/lists';
  import { router } from '../../lib/router.svelte';
  import Filter from '../../ui/Filter.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Logs from '../instances/Logs.svelte';
  import { instancesOf } from './app';

  let { status }: { status: AppStatus } = $props();
  const all = $derived(status.Processes ?? []);
  const name = $derived(router.param('process'));
  const chosen = $derived(all.filter((process) => !name || process.Name === name));
  const current = $derived(instancesOf(chosen));
  const ended = instanceRows(
    () => current.length === 0 && { namespace: status.Namespace, job: chosen.length === 1 ? chosen[0]?.Job.ID : '', all: true },
  );
  const isChosen = (row: InstanceRow) => chosen.some(({ Job, Group }) => Job.ID === row.JobID && Group === row.TaskGroup);
</script>

{#snippet choice()}
  <Filter param="process" label="Process" all="All processes" options={all.map((process) => process.Name)} />
{/snippet}

{#key name}
  {#if current.length > 0}
    <Logs instances={current} {choice} />
  {:else}
    <Loaded query={ended} what="the instances">
      {#snippet children(rows)}<Logs instances={rows.filter(isChosen)} {choice} />{/snippet}
    </Loaded>
  {/if}
{/key}
