<!-- @component Says what goes with an app and what stays, and starts the operation that moves it to the trash. -->
<script lang="ts">
  import { Trash2 } from 'lucide';
  import { appURL, type AppStatus, type Belonging, type RemovalPlan } from '../../api/apps';
  import { put } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import { readable } from '../../lib/format';
  import { links } from '../../lib/links';
  import { router } from '../../lib/router.svelte';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Field from '../../ui/Field.svelte';
  import { announceEnd } from '../operations/announce';

  let { status }: { status: AppStatus } = $props();
  let asking = $state(false);
  let KeepData = $state(false);
  const address = $derived(appURL(status, 'delete'));
  const plan = dryRun<RemovalPlan>(() => asking && [address, { KeepData }]);
  const hasData = $derived(KeepData || status.Databases?.length || plan.data?.Goes?.some(({ Kind }) => Kind === 'volume'));

  function begin(): void {
    KeepData = false;
    asking = true;
  }

  async function destroy(): Promise<string> {
    const { Name } = status;
    const { Operation } = await put<RemovalPlan>(address, { KeepData, Expect: plan.data?.Expect });
    void announceEnd(Operation, `${Name} is in the trash.`);
    router.go(links.apps);
    return `${Name} is being moved to the trash.`;
  }
</script>

{#snippet list(title: string, items: Belonging[] | null)}
  {#if items?.length}
    <div class="stack tight">
      <h3>{title}</h3>
      <ul aria-label={title}>
        {#each items as { Kind, Name, Note }, i (i)}
          <li>
            {Kind} <strong>{readable(Name)}</strong>{#if Note}<span class="muted">: {readable(Note)}</span>{/if}
          </li>
        {/each}
      </ul>
    </div>
  {/if}
{/snippet}

<Action
  label="Delete"
  icon={Trash2}
  kind="danger"
  opens="delete"
  title="Delete {status.Name}?"
  ready={plan.data !== undefined && !plan.stale}
  onopen={begin}
  onclose={() => (asking = false)}
  run={destroy}
>
  <p>It goes to the trash, from which you can bring it back as a whole.</p>
  {#if hasData || plan.error}
    <Field label="Keep its databases and volumes" inline><input type="checkbox" bind:checked={KeepData} /></Field>
  {/if}
  <DryRun query={plan}>
    {#snippet children({ Goes, Stays })}
      {@render list('What goes', Goes)}
      {@render list('What stays', Stays)}
    {/snippet}
  </DryRun>
</Action>
