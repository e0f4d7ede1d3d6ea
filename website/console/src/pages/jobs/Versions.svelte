<!-- @component A job's versions, each with what it changed, and a way back to it. -->
<script lang="ts">
  import { jobURL, type Deployment, type Diff, type Job } from '../../api/jobs';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import DiffView from './DiffView.svelte';
  import Revert from './Revert.svelte';

  let { job }: { job: Job } = $props();
  const about = () => job.ID;
  const history = query<{ Versions: Job[]; Diffs: Diff[] | null }>(() => jobURL(job, 'versions', { diffs: true }), {
    topics: ['Job'],
    about,
  });
  const deployments = query<Deployment[]>(() => jobURL(job, 'deployments'), { topics: ['Deployment'], about });
  const mayRevert = $derived(!job.ParentID && session.may(job.Namespace, 'submit-job', 'revert-job'));
</script>

<Card flush>
  <Loaded query={history} what="the versions">
    {#snippet children({ Versions, Diffs })}
      <ol class="list">
        {#each Versions as version, i (version.Version)}
          {const deployment = $derived(deployments.data?.find((d) => d.JobVersion === version.Version))}
          {const diff = $derived(Diffs?.[i])}
          <li class="stack tight">
            <div class="row">
              <h2>Version {version.Version}</h2>
              {#if i === 0}<Status word="current" tone="busy" plain />{/if}
              {#if version.VersionTag}<Status word={version.VersionTag.Name} tone="neutral" plain />{/if}
              {#if version.Stable}<Status word="stable" tone="good" plain />{/if}
              {#if version.Stop}<Status word="stopped" plain />{/if}
              {#if deployment?.Status === 'failed'}<Status word="failed" plain />{/if}
              <span class="grow muted small"><Time at={version.SubmitTime} /></span>
              {#if i > 0 && !version.Stop && mayRevert}<Revert {job} version={version.Version} />{/if}
            </div>
            {#if deployment?.Status === 'failed'}<p class="muted">{deployment.StatusDescription}</p>{/if}
            {#if diff}
              <DiffView {diff} />
            {:else}
              <p class="muted">{version.Version === 0 ? 'The first version.' : 'The oldest version that is kept.'}</p>
            {/if}
          </li>
        {/each}
      </ol>
    {/snippet}
  </Loaded>
</Card>
