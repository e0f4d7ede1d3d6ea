<!-- @component Restores a dump into a database, or brings back the data from before that. The leader does the work. -->
<script lang="ts">
  import { path, put, remove, url } from '../../api/client';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';

  let { namespace, name, engine }: { namespace: string; name: string; engine: string } = $props();
  let files = $state<FileList>();
  let choice = $state('dump');
  let consents = $state(false);
  const file = $derived(files?.[0]);

  function reset(): void {
    files = undefined;
    choice = 'dump';
    consents = false;
  }

  async function start(signal: AbortSignal): Promise<string> {
    const earlier = path`/v1/database/${name}/earlier`;
    if (choice === 'undo') {
      await put(url(earlier, { namespace, all: consents }));
    } else if (choice === 'discard') {
      await remove(url(earlier, { namespace }));
    } else {
      const { ID } = await put<{ ID: string }>(
        url(path`/v1/database/${name}/restore`, { namespace, size: file?.size, as_owner: consents }),
      );
      try {
        await put(url(path`/v1/operation/${ID}/dump`, { namespace }), file, { signal, changes: true });
      } catch (error) {
        if (signal.aborted) {
          await remove(url(path`/v1/operation/${ID}`, { namespace })); // the whole file may have arrived
        }
        throw error;
      }
    }
    return 'It has begun, and goes on without this page.';
  }
</script>

{#if session.may(namespace, 'alloc-exec')}
  <Action
    label="Restore a dump"
    kind="danger"
    small
    title="Restore {name}"
    confirm={choice === 'discard' ? 'Erase' : 'Restore'}
    ready={choice !== 'dump' || file !== undefined}
    attended={choice === 'dump'}
    onopen={reset}
    run={start}
  >
    <Field label="What to do">
      <select bind:value={choice} onchange={() => (consents = false)}>
        <option value="dump">Replace the data with a dump</option>
        <option value="undo">Bring back the data from before the last restore</option>
        <option value="discard">Erase the data that restores have set aside</option>
      </select>
    </Field>
    {#if choice === 'dump'}
      <Field label="Dump" hint="Keep this page open until it is uploaded."><input type="file" bind:files /></Field>
    {/if}
    {#if choice === 'dump' && engine === 'postgres'}
      <Field label="Let the apps own tables with row-level security, which spares an owner" inline>
        <input type="checkbox" bind:checked={consents} />
      </Field>
    {:else if choice === 'undo' && engine === 'mariadb'}
      <Field label="Let the server's accounts and other databases go back too" inline>
        <input type="checkbox" bind:checked={consents} />
      </Field>
    {/if}
    {#if choice !== 'discard'}
      <p>The present data is set aside, and the connections of apps end once.</p>
    {/if}
  </Action>
{/if}
