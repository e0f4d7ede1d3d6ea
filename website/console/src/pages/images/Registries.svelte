<!-- @component The logins with which all nodes pull images. They are the variables that steppe registry login writes. -->
<script lang="ts">
  import { KeyRound, Trash2 } from 'lucide';
  import { put, remove, url } from '../../api/client';
  import type { Variable } from '../../api/variables';
  import { query } from '../../lib/query.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import { routeOf } from '../variables/access';

  const prefix = 'steppe/registries/';
  const namespace = 'default';
  const logins = query<Variable[]>(() => url('/v1/vars', { namespace, prefix }), { topics: ['Variable'] });
  const blank = () => ({ registry: '', username: '', password: '' });
  let form = $state(blank());
  const hostOf = ({ Path }: Variable) =>
    Path.slice(prefix.length)
      .replaceAll('~', ':')
      .replace(/^_(.*)_/, '[$1]');

  async function logIn(): Promise<string> {
    const typed = form.registry.trim().toLowerCase() || 'docker.io';
    const host = /^(?:https?:\/\/)?((?:[a-z\d][a-z\d.-]*|\[[\da-f:.]+\])(?::\d{1,5})?)(?:\/v[12])?\/?$/.exec(typed)?.[1] ?? '';
    if (!/[.:]|^localhost$/.test(host)) {
      throw new Error('Give the part of an image’s name before the first slash, such as registry.example.com:5000.');
    }
    const registry = host === 'index.docker.io' ? 'docker.io' : host;
    const name = prefix + registry.replaceAll(':', '~').replace(/[[\]]/g, '_');
    await put(routeOf(name, { namespace }), { Items: { registry, username: form.username.trim(), password: form.password } });
    return `Stored the login for ${registry}. To try it, pull an image.`;
  }

  async function logOut(login: Variable): Promise<string> {
    await remove(routeOf(login.Path, { namespace, forever: true }));
    return `Removed the login for ${hostOf(login)}.`;
  }
</script>

<Card title="Registry logins" flush>
  {#snippet actions()}
    <Action
      label="Log in to a registry"
      icon={KeyRound}
      small
      opens="registry"
      confirm="Save"
      onclose={() => (form = blank())}
      run={logIn}
    >
      <Field label="Registry">
        <input placeholder="docker.io" spellcheck="false" autocapitalize="off" bind:value={form.registry} />
      </Field>
      <Field label="User"><input required autocomplete="off" autocapitalize="off" bind:value={form.username} /></Field>
      <Field label="Password or token" hint="It is stored encrypted. Apps of all namespaces pull with it.">
        <input type="password" required autocomplete="new-password" bind:value={form.password} />
      </Field>
    </Action>
  {/snippet}
  <Loaded query={logins} what="the logins">
    <ul class="list">
      {#each logins.data ?? [] as login (login.Path)}
        <li class="row">
          <strong class="grow">{hostOf(login)}</strong>
          <Action
            label="Log out of {hostOf(login)}"
            icon={Trash2}
            kind="danger"
            small
            iconOnly
            confirm="Log out"
            run={() => logOut(login)}
          >
            <p>Nodes can no longer pull its private images with this login.</p>
          </Action>
        </li>
      {:else}
        <li class="muted">None. Private images need one.</li>
      {/each}
    </ul>
  </Loaded>
</Card>
