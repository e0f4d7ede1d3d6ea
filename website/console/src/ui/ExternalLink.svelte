<!-- @component A link to an app. Anything but an http or https address is shown as text. -->
<script lang="ts">
  import { ArrowUpRight } from 'lucide';
  import Icon from './Icon.svelte';

  let { href }: { href: string } = $props();
  const text = $derived(href.replace(/^https?:\/\//, '').replace(/\/$/, ''));
</script>

{#if /^https?:\/\/[^*]+$/.test(href)}
  <a {href} target="_blank" rel="noopener noreferrer" title={href}>{text}<Icon icon={ArrowUpRight} size={14} /></a>
{:else}
  <span>{text}</span>
{/if}
