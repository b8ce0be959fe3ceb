# SPDX-License-Identifier: Apache-2.0
#
# Fill in all values, and keep this file out of version control. The daemons do not start without a key and a token.
apiVersion: v1
kind: Secret
metadata:
  name: evensong
stringData:
  cluster.key: "" # evensong config key -
  tokens: "" # openssl rand -hex 32
  passwords: "" # evensong config password app
