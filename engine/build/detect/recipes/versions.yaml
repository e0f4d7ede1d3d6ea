# The default versions: of each language, by the name of its recipe's folder, and of each database engine.
#
#   default  is for a project that names no version, or a range that allows it.
#   ends     is the default's end of life, after which it gets no security fixes. A tag that follows the newest release has none.
#   others   are the further series to choose from for a range, the preferred ones first.
#
# The dates are from endoflife.date. The weekly workflow fails 90 days before one of them. If you change a language's default, change
# website/docs/frameworks.md too, and say so in the changelog: existing apps get it at their next build.
deno:   {default: latest}
dotnet: {default: "10.0", ends: 2028-11-14, others: ["9.0", "8.0"]}
# Elixir announces no dates. It fixes its last five series, and aims at a new one every six months.
elixir: {default: "1.19", ends: 2028-04-16, others: ["1.20", "1.18", "1.17", "1.16", "1.15", "1.14"]}
hugo:   {default: latest}
java:   {default: "21",   ends: 2029-12-31, others: ["17", "25", "11", "8"]}
node:   {default: "24",   ends: 2028-04-30, others: ["22", "26", "20", "18", "16", "14"]}
php:    {default: "8.4",  ends: 2028-12-31, others: ["8.3", "8.5", "8.2", "8.1", "8.0", "7.4"]}
python: {default: "3.13", ends: 2029-10-31, others: ["3.12", "3.14", "3.11", "3.10", "3.9", "3.8", "3.7"]}
ruby:   {default: "3.4",  ends: 2028-03-31, others: ["3.3", "4.0", "3.2", "3.1", "3.0", "2.7"]}
rust:   {default: "1"}

# New databases take their versions from agent/server/apps/settings/engines.go, and a test there compares the two.
mariadb:  {default: "11.4", ends: 2029-05-29}
postgres: {default: "17",   ends: 2029-11-08}
# The tag 8 is 8.1, which as the last of its major version gets security fixes for five years.
valkey:   {default: "8",    ends: 2030-03-31}
