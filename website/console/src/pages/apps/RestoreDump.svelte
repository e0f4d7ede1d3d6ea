<!-- @component Restores a dump into a database, or brings back the data from before that. The leader does the work. -->
<script lang="ts">
  import { path, put, remove, url } from '../../api/client';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';

  let { namespace, name, engine }: { namespace: string; name: string; engine: string } = $props();
  let files = $state<FileList>();
  let choice = $state('dump');
  let policies = $state('');
  const file = $derived(files?.[0]);

  function reset(): void {
    files = undefined;
    choice = 'dump';
    policies = '';
  }

  async function start(): Promise<string> {
    const earlier = url(path`/v1/database/${name}/earlier`, { namespace });
    if (choice === 'undo') {
      await put(earlier);
    } else if (choice === 'discard') {
      await remove(earlier);
    } else {
      const { ID } = await put<{ ID: string }>(url(path`/v1/database/${name}/restore`, { namespace, size: file?.size, policies }));
      await put(url(path`/v1/operation/${ID}/dump`, { namespace }), file);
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
    onopen={reset}
    run={start}
  >
    <Field label="What to do">
      <select bind:value={choice}>
        <option value="dump">Replace the data with a dump</option>
        <option value="undo">Bring back the data from before the last restore</option>
        <option value="discard">Erase the data that restores have set aside</option>
      </select>
    </Field>
    {#if choice === 'dump'}
      <Field label="Dump" hint="Keep this page open until it is uploaded."><input type="file" bind:files /></Field>
      {#if engine === 'postgres'}
        <Field label="Row-level security" hint="The applications will own the tables of another server's dump.">
          <select bind:value={policies}>
            <option value="">Refuse such a dump if it has policies</option>
            <option value="force">Force: the policies limit the applications</option>
            <option value="bypass">Bypass: the applications see all rows</option>
          </select>
        </Field>
      {/if}
    {/if}
    {#if choice !== 'discard'}
      <p>The present data is set aside, and the connections of applications end once.</p>
    {/if}
  </Action>
{/if}
