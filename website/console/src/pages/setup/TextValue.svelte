<!-- @component One text of a form. A sealed secret stays as it is until something is typed. -->
<script lang="ts">
  import { untrack } from 'svelte';

  interface Props {
    value: string | undefined;
    label?: string;
    secret?: boolean;
    lines?: boolean;
    required?: boolean;
  }

  let { value = $bindable(), label, secret, lines, required }: Props = $props();
  const sealed = untrack(() => (secret && value?.startsWith('sealed:') ? value : undefined));
  const isLong = untrack(() => lines || value?.includes('\n'));
  const shown = () => (value === sealed ? '' : (value ?? ''));
  const write = (text: string) => (value = text || sealed);
  const common = $derived({ 'aria-label': label, required: required && !sealed, spellcheck: false });
</script>

{#if secret}
  <input type="password" autocomplete="new-password" placeholder={sealed && 'As it is'} {...common} bind:value={shown, write} />
{:else if isLong}
  <textarea rows="8" {...common} bind:value={shown, write}></textarea>
{:else}
  <input autocapitalize="off" {...common} bind:value={shown, write} />
{/if}
