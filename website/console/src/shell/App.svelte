<script lang="ts">
  import { untrack } from 'svelte';
  import { live } from '../lib/live.svelte';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { theme } from '../lib/theme.svelte';
  import Notice from '../ui/Notice.svelte';
  import BackupKey from './BackupKey.svelte';
  import Frame from './Frame.svelte';
  import Invitation from './Invitation.svelte';
  import Login from './Login.svelte';
  import Toasts from './Toasts.svelte';
  import { finishLogin } from './login';

  let started = $state(false);
  const invitation = $derived(/^#invitation=([\w-]+)/.exec(router.hash)?.[1]);
  const inside = $derived(started && session.permissions !== undefined && !session.needsLogin);

  void finishLogin().then(() => (started = true));

  // Policies change without an event, and an agent that was away at the start comes back.
  $effect(() => {
    if (!started || session.needsLogin) {
      return;
    }
    const timer = setInterval(() => document.hidden || void session.check(), inside ? 15_000 : 2_000);
    return () => clearInterval(timer);
  });

  $effect(() => {
    void session.generation;
    return inside ? untrack(() => live.follow()) : undefined;
  });

  $effect(() => {
    document.documentElement.dataset.theme = theme.dark ? 'dark' : 'light';
  });
</script>

{#if invitation}
  {#key invitation}<Invitation code={invitation} />{/key}
{:else if inside}
  {#key session.generation}<Frame />{/key}
{:else if started && session.needsLogin}
  <Login />
{:else if session.problem}
  <main>
    <h1 class="unseen">Steppe</h1>
    <Notice tone="warn" title="Waiting for the cluster" alert>{session.problem} This page tries again by itself.</Notice>
  </main>
{/if}
<BackupKey />
<Toasts />

<style>
  main {
    max-width: 36rem;
    margin: 20vh auto;
    padding: var(--s4);
  }
</style>
