<!-- @component Starts the operation that gives a database a new password. -->
<script lang="ts">
  import { path, put, url } from '../../api/client';
  import Action from '../../ui/Action.svelte';

  let { name, namespace }: { name: string; namespace: string } = $props();

  async function start(): Promise<string> {
    await put(url(path`/v1/database/${name}/password`, { namespace }));
    return `${name} is getting a new password.`;
  }
</script>

<Action label="New password" small title="Give {name} a new password?" confirm="Change it" run={start}>
  <p>The database restarts, and then its apps restart with the new address. They cannot connect for those seconds.</p>
</Action>
