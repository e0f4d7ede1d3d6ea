<script lang="ts">
  import { Boxes } from 'lucide';
  import type { JobRow } from '../../api/cluster';
  import { byNamespace, byStatus, narrowed, type ListFilter } from '../../lib/filters';
  import { count } from '../../lib/format';
  import { jobRows } from '../../lib/lists';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import JobTable from './JobTable.svelte';
  import RunButton from './RunButton.svelte';
  import { kindOf, stateOf } from './state';

  const jobs = jobRows();
  const all = $derived(jobs.data ?? []);

  function statusesOf(job: JobRow): string[] {
    const state = stateOf(job);
    return state.needsAttention ? [state.word, 'needs attention'] : [state.word];
  }

  const filters: ListFilter<JobRow>[] = [
    { ...byStatus, of: statusesOf },
    { param: 'kind', label: 'Kind', all: 'Any kind', of: kindOf },
    { param: 'project', label: 'App', all: 'Any app', of: (job) => job.Set },
    byNamespace,
  ];
  const rows = $derived(narrowed(all, filters, (job) => [job.ID, job.Name, job.Set, ...(job.Images ?? [])]));
</script>

<Page title="Jobs" lead="What the scheduler runs: the processes of apps, their databases, scheduled commands and builds.">
  {#snippet actions()}<RunButton />{/snippet}

  <FilterBar search="Search by name or image" {all} {filters} summary={count(rows.length, 'job')} />

  <Card flush>
    <Loaded query={jobs} what="the jobs">
      <JobTable {rows} sortBy="Name">
        {#snippet empty()}
          {#if all.length > 0}
            <NoMatch noun="job" />
          {:else}
            <Empty icon={Boxes} title="Nothing runs yet">
              <p>Run an image, a Compose file, Kubernetes manifests or a job file.</p>
              <RunButton />
            </Empty>
          {/if}
        {/snippet}
      </JobTable>
    </Loaded>
  </Card>
</Page>
