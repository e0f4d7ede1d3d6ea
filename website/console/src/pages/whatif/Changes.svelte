<!-- @component The parts of a scenario that are not chosen on the map: a new count, and further nodes. -->
<script lang="ts">
  import type { NodeRow } from '../../api/cluster';
  import { jobURL, type Job } from '../../api/jobs';
  import { compareNames } from '../../lib/format';
  import { parseScoped } from '../../lib/links';
  import { jobRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import { isTemplate } from '../jobs/state';

  let { nodes }: { nodes: NodeRow[] } = $props();
  const jobs = jobRows();
  const scalable = $derived((jobs.data ?? []).filter((job) => !job.Stop && !isTemplate(job) && !job.Type.startsWith('sys')));
  const chosen = $derived(parseScoped(router.param('job')));
  const job = query<Job>(() => chosen.name && jobURL({ ID: chosen.name, Namespace: chosen.namespace }));
  const groups = $derived(job.data?.TaskGroups ?? []);
  const group = $derived(groups.find((g) => g.Name === router.param('group')) ?? groups[0]);
  const byName = $derived(nodes.toSorted((a, b) => compareNames(a.Name, b.Name)));
  const like = $derived(router.param('like') || byName[0]?.ID);
</script>

<Card>
  <div class="columns">
    <Field label="Scale an app">
      <select bind:value={() => router.param('job'), (job) => router.setParams({ job, group: '', count: '' })}>
        <option value="">None</option>
        {#each scalable as { ID, Namespace } (`${ID}@${Namespace}`)}
          <option value="{ID}@{Namespace}">{ID}{Namespace === 'default' ? '' : ` (${Namespace})`}</option>
        {/each}
      </select>
    </Field>
    {#if groups.length > 1}
      <Field label="Group">
        <select bind:value={() => group?.Name, (group) => router.setParams({ group, count: '' })}>
          {#each groups as { Name } (Name)}<option>{Name}</option>{/each}
        </select>
      </Field>
    {/if}
    <Field label="New count">
      <input
        type="number"
        min="0"
        disabled={!group}
        value={router.param('count') || group?.Count}
        onchange={(event) => router.setParams({ group: group?.Name, count: Math.round(event.currentTarget.valueAsNumber || 0) })}
      />
    </Field>
    <Field label="Add nodes">
      <input
        type="number"
        min="0"
        value={router.param('add') || 0}
        onchange={(event) => router.setParams({ add: Math.round(event.currentTarget.valueAsNumber || 0), like })}
      />
    </Field>
    <Field label="That are like">
      <select bind:value={() => like, (like) => router.setParams({ like })}>
        {#each byName as node (node.ID)}<option value={node.ID}>{node.Name}</option>{/each}
      </select>
    </Field>
  </div>
</Card>

<style>
  .columns {
    --column: 140px;
  }
</style>
