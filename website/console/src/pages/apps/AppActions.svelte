<!-- @component Deploys, starts, stops and deletes an app. -->
<script lang="ts">
  import { Play, Square } from 'lucide';
  import type { AppStatus } from '../../api/apps';
  import { get, messageOf, remove } from '../../api/client';
  import type { JobRow } from '../../api/cluster';
  import { jobURL, type Job } from '../../api/jobs';
  import Action from '../../ui/Action.svelte';
  import { start } from '../jobs/operations';
  import DeleteApp from './DeleteApp.svelte';
  import DeployAgain from './DeployAgain.svelte';

  let { status }: { status: AppStatus } = $props();
  const jobs = $derived([...new Map(status.Processes?.map(({ Job }) => [Job.ID, Job])).values()]);
  const stopped = $derived(jobs.filter((job) => job.Stop));
  // A migration that has ended is left alone, or starting the app would run it again.
  const hasRun = (job: JobRow) => job.Type === 'batch' && ['complete', 'failed'].includes(job.Standing.Word);
  const active = $derived(jobs.filter((job) => !job.Stop && !hasRun(job)));
  // A database is deleted under Data, and a preview under Previews of its app.
  const standsAlone = $derived(status.Kind !== 'database' && !status.PreviewOf);

  async function forAll(chosen: JobRow[], done: string, step: (job: JobRow) => Promise<unknown>): Promise<string> {
    const message = `${done} ${status.Name}.`;
    for (const [i, job] of chosen.entries()) {
      try {
        await step(job);
      } catch (error) {
        throw new Error(`${job.ID}: ${messageOf(error)}. ${done} before it: ${i} of ${chosen.length}.`, { cause: error });
      }
    }
    return message;
  }

  const startAll = () => forAll(stopped, 'Started', async (job) => start(await get<Job>(jobURL(job))));
  const stopAll = () => forAll(active, 'Stopped', (job) => remove(jobURL(job)));
</script>

{#if stopped.length > 0}<Action label="Start" icon={Play} kind="primary" run={startAll} />{/if}
{#if standsAlone}<DeployAgain {status} />{/if}
{#if active.length > 0}
  <Action label="Stop" icon={Square} kind="danger" opens="stop" title="Stop {status.Name}?" run={stopAll}>
    <p>All of its instances end. Settings and data stay, and you can start it again.</p>
  </Action>
{/if}
{#if standsAlone}<DeleteApp {status} />{/if}
