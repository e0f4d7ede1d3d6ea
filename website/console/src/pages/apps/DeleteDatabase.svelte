<!-- @component Starts the operation that moves a database to the trash. -->
<script lang="ts">
  import { path, put, url } from '../../api/client';
  import Action from '../../ui/Action.svelte';

  let { name, namespace, users }: { name: string; namespace: string; users: string[] } = $props();

  async function start(): Promise<string> {
    await put(url(path`/v1/database/${name}/delete`, { namespace }), { DetachApps: users.length > 0 });
    return `${name} is being moved to the trash.`;
  }
</script>

<Action label="Delete" kind="danger" small title="Delete the database {name}?" run={start}>
  {#if users.length > 0}<p>It is first detached from {users.join(', ')}, in a release without its address.</p>{/if}
  <p>The database goes to the trash with its data and its password. You can bring it back from there.</p>
</Action>
