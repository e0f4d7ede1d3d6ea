<!-- @component Asks the servers what registering a job would do. -->
<script lang="ts">
  import { put } from '../../api/client';
  import { jobURL, type Job, type Plan } from '../../api/jobs';
  import { query } from '../../lib/query.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import PlanView from './PlanView.svelte';

  let { job }: { job: Job } = $props();
  const plan = query<Plan>(() => jobURL(job, 'plan'), {
    load: (address, signal) => put(address, { Job: job, Diff: true }, { signal }),
  });
</script>

<Loaded query={plan} what="the plan">
  {#snippet children(data)}<PlanView plan={data} />{/snippet}
</Loaded>
