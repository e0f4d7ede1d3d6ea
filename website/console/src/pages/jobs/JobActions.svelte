<!-- @component The buttons of a job's page. -->
<script lang="ts">
  import { Pencil, Play, Square, Trash2 } from 'lucide';
  import { put, remove } from '../../api/client';
  import type { InstanceRow, JobRow } from '../../api/cluster';
  import { jobURL, type Job } from '../../api/jobs';
  import { links } from '../../lib/links';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Dispatch from './Dispatch.svelte';
  import Restart from './Restart.svelte';
  import Scale from './Scale.svelte';
  import ShellButton from './ShellButton.svelte';
  import { start } from './operations';
  import { isTemplate } from './state';

  let { job, row, instances }: { job: Job; row: JobRow; instances: InstanceRow[] } = $props();

  const may = (...capabilities: string[]) => session.may(job.Namespace, ...capabilities);
  const fullName = $derived(job.Namespace === 'default' ? job.ID : `${job.ID} in ${job.Namespace}`);
  const editor = $derived(links.run({ edit: job.ID, namespace: job.Namespace }));
  const hasEnded = $derived(job.Stop || ['complete', 'failed'].includes(row.Standing.Word));
  const hasInstances = $derived(!hasEnded && !isTemplate(row));

  async function launch(): Promise<string> {
    await put(jobURL(job, 'periodic/force'));
    return `Launched ${job.ID}.`;
  }

  async function startAgain(): Promise<string> {
    await start(job);
    return `Started ${job.ID}.`;
  }

  async function stop(): Promise<string> {
    await remove(jobURL(job));
    return `Stopped ${job.ID}.`;
  }

  async function purge(): Promise<string> {
    const id = job.ID;
    await remove(jobURL(job, '', { purge: true }));
    router.go('/ui/jobs');
    return `Deleted ${id}.`;
  }
</script>

{#snippet overlap()}
  <p>Its schedule lets no runs overlap, but this one starts even if another is under way.</p>
{/snippet}

{#if isTemplate(row) && !job.Stop}
  {#if job.ParameterizedJob && may('dispatch-job')}
    <Dispatch {job} parameters={job.ParameterizedJob} />
  {:else if !job.ParameterizedJob && may('submit-job', 'force-periodic-job', 'dispatch-job')}
    <Action
      label="Launch now"
      icon={Play}
      kind="primary"
      run={launch}
      children={job.Periodic?.ProhibitOverlap ? overlap : undefined}
    />
  {/if}
{/if}
{#if hasEnded && !job.ParentID && may('submit-job')}
  <Action label="Start" icon={Play} kind="primary" run={startAgain} />
{/if}
<ShellButton {instances} />
{#if hasInstances && !job.Type.startsWith('sys') && may('scale-job', 'submit-job')}
  <Scale {job} />
{/if}
{#if hasInstances && may('alloc-lifecycle')}<Restart {job} name={fullName} {instances} opens="restart" />{/if}
{#if !job.ParentID && may('submit-job', 'register-job')}
  <Button label="Edit" icon={Pencil} href={editor} />
{/if}
{#if !job.Stop && row.Standing.Word !== 'complete' && may('submit-job', 'deregister-job')}
  <Action label="Stop" opens="stop" icon={Square} kind="danger" title="Stop {fullName}?" run={stop}>
    <p>
      {isTemplate(row) ? 'It launches nothing more.' : 'All of its instances end.'}
      {job.ParentID ? 'A launch cannot be started again.' : 'Its versions and volumes stay, and you can start it again.'}
    </p>
  </Action>
{:else if hasEnded && may('submit-job', 'purge-job')}
  <Action label="Delete" opens="delete" icon={Trash2} kind="danger" title="Delete {fullName}?" run={purge}>
    <p>
      {#if job.ParentID}This launch is forgotten.{:else}The job and its versions go to the trash, from which you can bring them
        back.{/if} Its volumes stay.
    </p>
  </Action>
{/if}
