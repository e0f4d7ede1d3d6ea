<!-- @component The uploads and databases that an app has outside of its volumes, with the two choices for each. -->
<script lang="ts">
  import { appURL, type App, type Written } from '../../api/apps';
  import { query } from '../../lib/query.svelte';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { change, mayChange, saveLabel } from './app';

  let { app }: { app: App } = $props();
  const read = query<Written>(() => !app.Waiting && appURL(app, 'files'), { minor: true });
  const shown = 3;

  const isAmong = (path: string, dirs: string[] = []) => dirs.some((dir) => dir === '/' || `${path}/`.startsWith(`${dir}/`));

  const places = $derived.by(() => {
    const all: Record<string, { path: string; job: string; inUse: boolean; holdsCode: boolean }> = {};
    for (const { ID, JobID, Task, Data, Folders, Taken, Erased } of read.data?.Layers ?? []) {
      const service = app.Services?.find((s) => s.Job === JobID && s.Task === Task);
      for (const { Path } of Erased ? [] : (Data ?? [])) {
        if (!isAmong(Path, Taken) && !isAmong(Path, service?.Disposable)) {
          const holdsCode = Boolean(Folders?.find((folder) => folder.Path === Path)?.HoldsCode);
          const place = (all[Path] ??= { path: Path, job: JobID, inUse: false, holdsCode });
          place.inUse ||= !ID;
        }
      }
    }
    return Object.values(all);
  });

  // Without a name, the setting goes to the main service and to all that run its image.
  function serviceOf(job: string): string {
    const services = app.Services ?? [];
    const own = services.find(({ Job }) => Job === job);
    return own && own.Image !== services.find(({ Main }) => Main)?.Image ? own.Name : '';
  }
</script>

{#each places.slice(0, shown) as { path, job, inUse, holdsCode } (path)}
  <Notice tone="warn" title="{path} is in no volume">
    {inUse
      ? 'It has uploads or a database, and is in no backup. The next release keeps it in a volume, or stops until you have chosen.'
      : 'Its uploads or database are in the trash, for a week after their instance has ended.'}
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
            <span class="mono">{path}</span> gets a volume, and the files move into it. The app's instances then run on its node.
          </p>
        </Action>
      {/if}
      {#if mayChange(app)}
        <Action
          label="They are disposable"
          small
          confirm={saveLabel(app)}
          run={() => change(app, { Service: serviceOf(job), Disposable: [path] })}
        >
          <p>From this release on, the files in <span class="mono">{path}</span> go to the trash with each instance.</p>
        </Action>
      {/if}
    {/snippet}
  </Notice>
{/each}
