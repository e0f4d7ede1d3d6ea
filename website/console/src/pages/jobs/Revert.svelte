<script lang="ts">
  import { Undo2 } from 'lucide';
  import { put } from '../../api/client';
  import { jobURL, type Job, type Plan } from '../../api/jobs';
  import { dryRun } from '../../lib/dryrun';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import PlanView from './PlanView.svelte';

  let { job, version }: { job: Job; version: number } = $props();
  let request = $state.raw<object>();
  const mayPlan = $derived(session.may(job.Namespace, 'submit-job', 'plan-job'));
  const plan = dryRun<Plan>(() => mayPlan && request !== undefined && [jobURL(job, 'revert'), request]);

  async function rollBack(): Promise<string> {
    await put(jobURL(job, 'revert'), request);
    return `Rolling ${job.ID} back to version ${version}.`;
  }
</script>

<Action
  label="Roll back"
  icon={Undo2}
  small
  large
  title="Roll back to version {version}?"
  ready={!mayPlan || (plan.data !== undefined && !plan.error)}
  onopen={() => (request = { JobVersion: version, EnforcePriorVersion: job.Version, CodeAndVariables: true })}
  onclose={() => (request = undefined)}
  run={rollBack}
>
  <p>Its settings become a new version, which is rolled out at once, without canaries. The number of instances stays.</p>
  {#if mayPlan}
    <DryRun query={plan}>{#snippet children(data)}<PlanView plan={data} />{/snippet}</DryRun>
  {/if}
</Action>
