<!-- @component Goes back to a release. Without a number, that is the one before the present one. -->
<script lang="ts">
  import { Undo2 } from 'lucide';
  import { appURL, type App, type Result } from '../../api/apps';
  import { put } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import { readable, sentence } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { reported } from './app';

  let { app, to = 0 }: { app: App; to?: number } = $props();
  let asking = $state(false);
  const address = $derived(appURL(app, 'rollback'));
  const plan = dryRun<Result>(() => asking && [address, { To: to }]);

  async function rollBack(): Promise<string> {
    return reported({ ...(await put<Result>(address, { To: to })), Notes: null }); // the dialog has shown the notes
  }
</script>

<Action
  label={to ? `Back to v${to}` : 'Roll back'}
  icon={Undo2}
  small
  opens={to ? undefined : 'rollback'}
  title="Roll {app.Name} back{to ? ` to v${to}` : ''}?"
  confirm="Roll back"
  ready={plan.data !== undefined && !plan.stale}
  onopen={() => (asking = true)}
  onclose={() => (asking = false)}
  run={rollBack}
>
  <DryRun query={plan}>
    {#snippet children({ Notes, Warnings })}
      {#each Notes ?? [] as note, i (i)}<p>{sentence(readable(note))}</p>{/each}
      {#each Warnings ?? [] as warning, i (i)}<Notice tone="warn">{sentence(readable(warning))}</Notice>{/each}
    {/snippet}
  </DryRun>
</Action>
