<!-- @component Uses an invitation only after a click, because mail scanners and chat programs open links too. -->
<script lang="ts">
  import { ApiError, messageOf, token } from '../api/client';
  import { sentence } from '../lib/format';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import Button from '../ui/Button.svelte';
  import Card from '../ui/Card.svelte';
  import Code from '../ui/Code.svelte';
  import Notice from '../ui/Notice.svelte';
  import Logo from './Logo.svelte';
  import { exchange } from './login';

  let { code }: { code: string } = $props();
  let secret = $state('');
  let problem = $state('');
  let isUsedUp = $state(false);

  async function accept(): Promise<void> {
    try {
      secret = await exchange(code);
      await session.logIn(secret);
    } catch (error) {
      problem = messageOf(error);
      isUsedUp = error instanceof ApiError && error.status >= 400 && error.status < 500;
    }
  }
</script>

<main class="stack">
  <Logo />
  <Card>
    <h1>You are invited</h1>
    {#if secret}
      <p>
        This is your token. Keep it in a password manager: it logs you in on other browsers, and the command line takes it as <code>
          STEPPE_TOKEN
        </code>.
      </p>
      <Code text={secret} />
    {:else if isUsedUp}
      <Notice tone="bad" alert>{sentence(problem)}. Ask whoever invited you for a new link.</Notice>
    {:else}
      <p>This link works once, and logs this browser in to the cluster at {location.host}.</p>
      {#if token()}<Notice tone="warn">This browser is logged in already. Accepting replaces that login.</Notice>{/if}
      {#if problem}<Notice tone="bad" alert>The cluster has not answered. Try again.</Notice>{/if}
      <Button label="Accept the invitation" kind="primary" onclick={accept} />
    {/if}
    {#if secret || isUsedUp}<Button label="Go to the console" kind="primary" onclick={() => router.replace('/ui/')} />{/if}
  </Card>
</main>

<style>
  main {
    max-width: 26rem;
    margin: 12vh auto;
    padding: var(--s4);
  }
</style>
