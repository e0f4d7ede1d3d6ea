<!-- @component What an app has written outside of its volumes, with a button that keeps each folder. -->
<script lang="ts">
  import { appURL, type App, type Written } from '../../api/apps';
  import { bytes, count } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { change, mayChange, saveLabel } from './app';

  let { app }: { app: App } = $props();
  const read = query<Written>(() => !app.Waiting && appURL(app, 'files'), { minor: true });
  const shown = 3;

  const folders = $derived.by(() => {
    const all: Record<
      string,
      { path: string; job: string; files: number; size: number; more: boolean; inUse: boolean; holdsCode: boolean }
    > = {};
    for (const { ID, JobID, Folders, Taken, Erased } of read.data?.Layers ?? []) {
      for (const { Path, Files, Bytes, More, HoldsCode } of Erased ? [] : (Folders ?? [])) {
        if (!Taken?.some((taken) => taken === '/' || `${Path}/`.startsWith(`${taken}/`))) {
          const sum = (all[Path] ??= {
            path: Path,
            job: JobID,
            files: 0,
            size: 0,
            more: false,
            inUse: false,
            holdsCode: Boolean(HoldsCode),
          });
          sum.files += Files;
          sum.size += Bytes;
          sum.more ||= Boolean(More);
          sum.inUse ||= !ID;
        }
      }
    }
    return Object.values(all).sort((a, b) => b.size - a.size);
  });

  // Without a name, the volume goes to the main service and to all that run its image.
  function serviceOf(job: string): string {
    const services = app.Services ?? [];
    const own = services.find(({ Job }) => Job === job);
    return own && own.Image !== services.find(({ Main }) => Main)?.Image ? own.Name : '';
  }
</script>

{#each folders.slice(0, shown) as { path, job, files, size, more, inUse, holdsCode } (path)}
  <Notice tone="warn" title="{path} is in no volume">
    It has {more ? 'at least ' : ''}{count(files, 'file')} ({bytes(size)}).
    {inUse
      ? 'The next release moves them to the trash, for a week.'
      : 'They are in the trash, for a week after their instance has ended.'}
    {#if holdsCode}To keep such files, have the app write them to a directory of their own.{/if}
    {#snippet actions()}
      {#if mayChange(app) && !holdsCode}
        <Action
          label="Keep these files"
          small
          confirm={saveLabel(app)}
          run={() => change(app, { Service: serviceOf(job), AddVolumes: [path] })}
        >
          <p>
            <span class="mono">{path}</span> becomes a volume, and the files move into it. The app's instances then run on its node.
          </p>
        </Action>
      {/if}
    {/snippet}
  </Notice>
{/each}
