<!-- @component What there is to tell about a volume's backups and restores, if anything. -->
<script lang="ts">
  import type { SavedVolume } from '../../api/backups';
  import { put, url } from '../../api/client';
  import type { HostVolume } from '../../api/volumes';
  import { sentence } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { standingOf } from '../backups/state';
  import { mayReplaceData } from './volume';

  let { saved, host }: { saved: SavedVolume; host: HostVolume | undefined } = $props();
  const { word, tone, detail } = $derived(standingOf(saved));
  const isStuck = $derived(host?.Closed === 'restoring' && tone === 'warn');

  async function skip(): Promise<string> {
    await put(url('/v1/backup/restore', { namespace: saved.Namespace }), { Volume: saved.ID, Skip: true });
    return `${saved.Name} is open.`;
  }
</script>

{#snippet open()}
  <Action label="Open it as it is" small title="Open {saved.Name} without a restore?" run={skip}>
    <p>It opens with what {host?.NodeName} has at {host?.HostPath}. If that is nothing, its apps start without data.</p>
  </Action>
{/snippet}

{#if detail}
  <Notice {tone} title={sentence(word)} actions={isStuck && host && mayReplaceData(host) ? open : undefined}>{detail}</Notice>
{/if}
{#if saved.Local?.Problem}
  <Notice tone="warn" title="Its last copy on its own machine has failed">{sentence(saved.Local.Problem)}</Notice>
{/if}
{#if host?.BackupProblem && ![saved.Problem, saved.Damage].includes(host.BackupProblem)}
  <Notice tone="warn">{sentence(host.BackupProblem)}</Notice>
{/if}
