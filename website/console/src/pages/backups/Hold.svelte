<!-- @component Says that a restored cluster runs nothing yet, and releases it. -->
<script lang="ts">
  import { Play } from 'lucide';
  import type { BackupStatus, Release } from '../../api/backups';
  import { put } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import { count } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { follows, isPending, stamp } from './state';

  let { status }: { status: BackupStatus } = $props();
  let asking = $state(false);
  // Without a recovery under way, the hold is that of a restored snapshot.
  const recovery = $derived(status.Config?.Recovery?.ResumedAt ? undefined : status.Config?.Recovery);
  const missing = $derived(status.Volumes.filter((volume) => isPending(volume.Restore)).length);
  const plan = dryRun<Release>(() => asking && recovery !== undefined && ['/v1/backup/release', {}]);

  async function resume(): Promise<string> {
    if (recovery) {
      // Force covers only what the dialog has warned of.
      const { At, Newer, Warnings } = plan.data ?? {};
      await put('/v1/backup/release', { Force: Boolean(Newer || (At && Warnings?.length)) });
    } else {
      await put('/v1/operator/snapshot/release');
    }
    return 'The cluster is resumed.';
  }
</script>

{#snippet button()}
  <Action
    label="Resume"
    icon={Play}
    title="Resume this cluster?"
    ready={!recovery || (plan.data !== undefined && !plan.stale)}
    onopen={() => (asking = true)}
    onclose={() => (asking = false)}
    run={resume}
  >
    <p>
      Its apps start with their real secrets, and it sends alerts and orders certificates. Join all its machines first: the old
      nodes are given up. It also takes over the records of connected DNS zones, and claims the floating address.
    </p>
    {#if recovery}
      {#if !status.Config?.Settings.Disabled}
        <p>
          It takes the address of the backups over, so the original cluster can make no more. Do not resume <a
            href="{links.manual('backups')}#a-drill"
          >
            a drill
          </a>.
        </p>
      {/if}
      <DryRun query={plan}>
        {#snippet children({ At, Newer, Notes, Warnings })}
          {#if At}<p>It starts from the backup of {stamp(At)}.</p>{/if}
          {#if Newer}
            <Notice tone="bad" title="The original cluster may still run">
              It {At ? 'began' : 'made'} a newer backup on {stamp(Newer)}. If it runs, both clusters will run the same apps.
            </Notice>
          {/if}
          {#each [...(Notes ?? []), ...(Warnings ?? [])] as warning (warning)}<Notice tone="warn">{warning}</Notice>{/each}
        {/snippet}
      </DryRun>
    {/if}
  </Action>
{/snippet}

{#if recovery?.ReleasedAt}
  <Notice tone="busy" title="This cluster is resumed, and waits for its data">
    Apps start once the included paths and static volumes are back.
  </Notice>
{:else if follows(status)}
  <Notice tone="warn" title="This is a standby cluster" actions={session.management ? button : undefined}>
    It has the data of {stamp(status.DataAt ?? 0)}, and shows instances as they were then. It starts nothing until it is resumed,
    and the next backup undoes changes.
  </Notice>
{:else}
  <Notice tone="warn" title="This cluster is on hold" actions={session.management ? button : undefined}>
    <p>
      It was restored from {recovery ? `the backup of ${stamp(recovery.At)}` : "another cluster's snapshot"}, and shows instances
      as they were then. It starts nothing and makes no backups until {session.management
        ? 'you resume it'
        : 'somebody with a management token resumes it'}.
      {#if missing > 0}<a href="/ui/backups">{count(missing, 'volume is', 'volumes are')} not back yet.</a>{/if}
    </p>
  </Notice>
{/if}
