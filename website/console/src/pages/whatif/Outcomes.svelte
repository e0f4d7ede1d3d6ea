<!-- @component What a simulation does to each group. -->
<script lang="ts">
  import type { Forecast, Outcome } from '../../api/insight';
  import { links } from '../../lib/links';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';

  let { forecast }: { forecast: Forecast } = $props();
  const rows = $derived((forecast.Groups ?? []).toSorted((a, b) => b.Pending - b.Waited - (a.Pending - a.Waited)));
</script>

{#snippet name(group: Outcome)}
  <a href={links.job(group.Namespace, group.JobID)}>{group.JobID}</a>
  <InNamespace namespace={group.Namespace} />
  {#if group.Group !== group.JobID}<span class="muted">{group.Group}</span>{/if}
{/snippet}

{#snippet effect(group: Outcome)}
  {#if group.Pending > 0}<Status word="{group.Pending} waiting" tone={group.Pending > group.Waited ? 'bad' : 'warn'} plain />{/if}
  {#if group.Move > 0}<Status word="{group.Move} moved" tone="busy" plain />{/if}
  {#if group.Start > 0}<Status word="{group.Start} started" tone="good" plain />{/if}
  {#if group.Stop > 0}<Status word="{group.Stop} stopped" tone="neutral" plain />{/if}
{/snippet}

<Table
  label="Groups that change"
  {rows}
  key={(group) => JSON.stringify([group.Namespace, group.JobID, group.Group])}
  columns={[
    { title: 'Job', value: (group) => group.JobID, cell: name },
    { title: 'What happens', cell: effect },
    {
      title: 'Placed',
      text: (group) => `${group.Before} → ${group.After} of ${group.Count}`,
      width: 150,
      right: true,
      wide: true,
    },
  ]}
/>
