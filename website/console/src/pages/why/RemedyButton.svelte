<!-- @component Applies a remedy after showing its plan, or leads to where it can be followed up. -->
<script lang="ts">
  import { FlaskConical, Wrench } from 'lucide';
  import { put } from '../../api/client';
  import type { Forecast, Remedy } from '../../api/insight';
  import type { Job } from '../../api/jobs';
  import { sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { nodeRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import PlanOf from '../jobs/PlanOf.svelte';
  import Outcomes from '../whatif/Outcomes.svelte';
  import { carryOut, mayCarryOut, prepare, scenarioOf, type Prepared } from './remedy';

  let { job, remedy }: { job: Job; remedy: Remedy } = $props();
  let open = $state(false);
  const steps = $derived(remedy.Steps ?? []);
  const nodes = nodeRows(() => steps.some((step) => step.Do === 'ready') && {});
  const isUp = (id: string) => nodes.data?.some((node) => node.ID === id && node.Status === 'ready') ?? false;
  const applicable = $derived(steps.length > 0 && steps.every((step) => mayCarryOut(job, step, isUp)));
  const addition = $derived(steps.length === 1 ? steps.find((step) => step.Do === 'add' && step.Nodes) : undefined);

  const prepared = query<Prepared>(() => open && `remedy of ${job.JobModifyIndex}`, { load: () => prepare(job, steps) });
  const scenario = $derived(prepared.data && session.mayOn('Node', 'read') && scenarioOf(prepared.data));
  const forecast = query<Forecast>(() => scenario && '/v1/whatif', {
    load: (address, signal) => put(address, scenario, { signal }),
  });

  async function apply(): Promise<string> {
    if (prepared.data) {
      await carryOut(prepared.data);
    }
    return 'The change is made.';
  }
</script>

{#if applicable}
  <Action
    label="Review and apply"
    icon={Wrench}
    small
    large
    title="Apply this change?"
    confirm="Apply"
    ready={prepared.data !== undefined}
    onopen={() => (open = true)}
    onclose={() => (open = false)}
    run={apply}
  >
    <p><strong>{sentence(remedy.Text)}</strong></p>
    <Loaded query={prepared} what="the change">
      {#snippet children({ Job: changed, Rest })}
        {#if changed}
          <PlanOf job={changed} />
          <p class="muted small">
            The new version has no file, so Edit will show it as the API has it. If you keep the job in a file, make the change
            there instead, or its next run will undo this one.
          </p>
        {/if}
        {#if Rest?.some((step) => step.Do === 'ready')}
          <p>The nodes are opened for new work, and a drain that is under way on them is called off.</p>
        {/if}
        {#if scenario}
          <Loaded query={forecast} what="the simulation">
            {#snippet children(data)}<Outcomes forecast={data} />{/snippet}
          </Loaded>
        {/if}
      {/snippet}
    </Loaded>
  </Action>
{:else if addition && session.mayOn('Node', 'read')}
  <Button label="Simulate" icon={FlaskConical} small href={links.whatIf({ add: addition.To, like: addition.Nodes?.[0] })} />
{/if}
