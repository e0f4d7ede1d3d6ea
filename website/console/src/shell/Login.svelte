<script lang="ts">
  import { onMount } from 'svelte';
  import { ApiError, get, messageOf } from '../api/client';
  import { sentence } from '../lib/format';
  import { links } from '../lib/links';
  import { session } from '../lib/session.svelte';
  import Button from '../ui/Button.svelte';
  import Card from '../ui/Card.svelte';
  import Code from '../ui/Code.svelte';
  import Field from '../ui/Field.svelte';
  import Notice from '../ui/Notice.svelte';
  import Logo from './Logo.svelte';
  import { beginOIDC } from './login';

  interface AuthMethod {
    Name: string;
    Type: string;
  }

  let secret = $state('');
  let problem = $state('');
  let working = $state(false);
  let methods = $state<AuthMethod[]>([]);
  // The port of steppe ui takes no token, and its refusal says what to do instead.
  let takesTokens = $state(true);

  onMount(async () => {
    try {
      methods = (await get<AuthMethod[] | null>('/v1/acl/auth-methods', { secret: '' })) ?? [];
    } catch (error) {
      takesTokens = !(error instanceof ApiError && error.status === 403);
      problem = messageOf(error);
    }
  });

  async function attempt(login: () => Promise<void>): Promise<void> {
    working = true;
    try {
      await login();
    } catch (error) {
      problem = messageOf(error);
    }
    working = false;
  }

  function submit(event: SubmitEvent): void {
    event.preventDefault();
    const token = secret.trim();
    if (!/^[!-~]+$/.test(token)) {
      problem = 'That is not a token: a token has no spaces or special characters. Paste only its Secret ID.';
      return;
    }
    void attempt(() => session.logIn(token));
  }
</script>

<svelte:head><title>Log in · Steppe</title></svelte:head>

<main class="stack">
  <Logo />
  <Card>
    <h1>Log in</h1>
    {#if problem || session.reason}
      <Notice tone={problem ? 'bad' : 'warn'} alert>{sentence(problem || session.reason)}</Notice>
    {/if}
    {#each methods.filter((method) => method.Type === 'OIDC') as method (method.Name)}
      <Button label="Log in with {method.Name}" onclick={() => attempt(() => beginOIDC(method.Name))} />
    {/each}
    {#if takesTokens}
      <form class="stack" onsubmit={submit}>
        <Field label="Token" hint="It stays in this browser until you log out.">
          <input type="password" autocomplete="off" required bind:value={secret} />
        </Field>
        <Button label="Log in" kind="primary" submit {working} />
      </form>
    {/if}
    {#if session.permissions?.Anonymous && session.namespaces('list-jobs').length > 0}
      <Button label="Go on without a token" kind="quiet" onclick={() => session.check()} />
    {/if}
  </Card>
  <div class="stack tight">
    <p class="muted">Where the command line works, this opens the console already logged in:</p>
    <Code text="steppe ui" />
    <p class="muted small">The manual explains <a href={links.manual('teams')}>tokens and single sign-on</a>.</p>
  </div>
</main>

<style>
  main {
    gap: var(--s5);
    max-width: 26rem;
    margin: 12vh auto;
    padding: var(--s4);
  }
</style>
