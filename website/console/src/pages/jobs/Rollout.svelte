<!-- @component A deployment that is under way, with its controls. -->
<script lang="ts">
  import { Check, Pause, Play, X } from 'lucide';
  import { path, put, url } from '../../api/client';
  import type { Deployment, GroupRollout, Job } from '../../api/jobs';
  import { count, dateOf } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Time from '../../ui/Time.svelte';

  let { job, deployment }: { job: Job; deployment: Deployment } = $props();
  const groups = $derived(Object.entries(deployment.TaskGroups ?? {}));
  const withCanaries = $derived(groups.map(([, group]) => group).filter((group) => group.DesiredCanaries > 0 && !group.Promoted));
  const canariesAreHealthy = $derived(withCanaries.every((group) => group.HealthyAllocs >= group.DesiredCanaries));
  const reverts = $derived(groups.some(([, group]) => group.AutoRevert));
  const paused = $derived(deployment.Status === 'paused');
  const may = (capability: string) => session.may(job.Namespace, 'submit-job', capability);

  function partsOf(group: GroupRollout): { tone: string; label: string; count: number }[] {
    const starting = Math.max(0, group.PlacedAllocs - group.HealthyAllocs - group.UnhealthyAllocs);
    const rest = Math.max(0, group.DesiredTotal - group.HealthyAllocs - starting);
    return [
      { tone: 'good', label: 'healthy', count: group.HealthyAllocs },
      { tone: 'busy', label: 'starting', count: starting },
      { tone: group.UnhealthyAllocs > 0 ? 'bad' : 'neutral', label: 'to go', count: rest },
    ].filter((part) => part.count > 0);
  }

  async function change(verb: string, body: object, done: string): Promise<string> {
    const message = `Version ${deployment.JobVersion} ${done}.`;
    await put(url(path`/v1/deployment/${verb}/${deployment.ID}`, { namespace: job.Namespace }), body);
    return message;
  }
</script>

<Card title="Rolling out version {deployment.JobVersion}">
  {#snippet actions()}
    {#if withCanaries.some((group) => !group.AutoPromote) && may('promote-deployment')}
      <Action
        label="Promote"
        icon={Check}
        kind="primary"
        small
        disabled={!canariesAreHealthy}
        run={() => change('promote', { All: true }, 'is promoted')}
      />
    {/if}
    {#if may('pause-deployment')}
      <Action
        label={paused ? 'Resume' : 'Pause'}
        icon={paused ? Play : Pause}
        small
        run={() => change('pause', { Pause: !paused }, paused ? 'goes on' : 'is paused')}
      />
    {/if}
    {#if may('fail-deployment')}
      <Action
        label="Fail"
        icon={X}
        kind="danger"
        small
        title="Fail this rollout?"
        run={() => change('fail', {}, 'is marked as failed')}
      >
        <p>
          No further instance is updated.
          {reverts
            ? 'The job goes back to its last stable version.'
            : 'To go back to an earlier version, roll back under Versions.'}
        </p>
      </Action>
    {/if}
  {/snippet}

  <p class="muted">{deployment.StatusDescription}. It began <Time at={deployment.CreateTime} />.</p>
  {#each groups as [name, group] (name)}
    {const parts = $derived(partsOf(group))}
    <div class="stack tight">
      <div class="bar" aria-hidden="true">
        {#each parts as part (part.label)}<i class={part.tone} style:flex-grow={part.count}></i>{/each}
      </div>
      <div class="row small muted">
        <span class="grow">
          <strong>{name}:</strong>
          {group.HealthyAllocs} of {group.DesiredTotal} healthy{group.UnhealthyAllocs > 0
            ? `, after ${count(group.UnhealthyAllocs, 'failed attempt')}`
            : ''}
        </span>
        {#if !paused && dateOf(group.RequireProgressBy) && !(withCanaries.length > 0 && canariesAreHealthy)}
          <span>Fails <Time at={group.RequireProgressBy} /> without progress</span>
        {/if}
      </div>
      {#if group.PullError}<Notice tone="bad">{group.PullError}</Notice>{/if}
    </div>
  {/each}
</Card>

<style>
  .bar {
    display: flex;
    gap: 3px;
  }

  i {
    height: 8px;
    border-radius: 4px;
    background: var(--tone);
    transition: flex-grow 0.3s;
  }

  i.neutral {
    background: var(--line);
  }
</style>
