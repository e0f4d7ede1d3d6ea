<!-- @component Releases the code that another app runs. It shows nothing while there is none to choose. -->
<script lang="ts">
  import { ArrowUpToLine } from 'lucide';
  import { appURL, type App, type Result } from '../../api/apps';
  import { put } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import { readable, sentence } from '../../lib/format';
  import { appRows } from '../../lib/lists';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { reported } from './app';

  let { app }: { app: App } = $props();
  let chosen = $state('');
  const all = appRows();
  // shop is related to shop of another namespace, and to shop-staging.
  const related = $derived(
    (all.data ?? [])
      .filter(({ Name, Namespace }) => (Name === app.Name ? Namespace !== app.Namespace : Name.startsWith(`${app.Name}-`)))
      .filter(({ Kind, Namespace }) => Kind && Kind !== 'database' && session.may(Namespace, 'submit-job'))
      .map(({ Name, Namespace }) => `${Namespace}/${Name}`),
  );
  const address = $derived(appURL(app, 'promote'));
  const from = $derived({ Namespace: chosen.split('/')[0], App: chosen.split('/')[1] });
  const plan = dryRun<Result>(() => chosen !== '' && [address, from]);

  async function promote(): Promise<string> {
    return reported({ ...(await put<Result>(address, from)), Warnings: null }); // the dialog has shown the warnings
  }
</script>

{#if related.length > 0}
  <Action
    label="Promote"
    icon={ArrowUpToLine}
    small
    title="Release another app’s code in {app.Name}?"
    confirm="Promote"
    ready={plan.data !== undefined && !plan.stale}
    onopen={() => (chosen = related[0] ?? '')}
    onclose={() => (chosen = '')}
    run={promote}
  >
    <Field label="From" hint="{app.Name} gets the images of its live release, and keeps its own settings.">
      <select bind:value={chosen}>
        {#each related as name (name)}<option>{name}</option>{/each}
      </select>
    </Field>
    <DryRun query={plan}>
      {#snippet children({ Warnings })}
        {#each Warnings ?? [] as warning, i (i)}<Notice tone="warn">{sentence(readable(warning))}</Notice>{/each}
      {/snippet}
    </DryRun>
  </Action>
{/if}
