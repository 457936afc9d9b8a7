/* A directory service as sssd shows one: names match in any case, with and without their domain; it returns full
   names in lower case, and groups without members. It knows the lab's user alice and the group of contractors.
   Root also gets the hash of alice's password, so that PAM accepts it. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <nss.h>
#include <pwd.h>
#include <shadow.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { ALICE = 2001, CONTRACTORS = 7203, CROWD = 7204 };

static int is_called(const char *asked, const char *name) {
  const char *start = strncasecmp(asked, "CORP\\", 5) ? asked : asked + 5;
  size_t length = strlen(name);
  return !strncasecmp(start, name, length) && (!start[length] || !strcasecmp(start + length, "@corp.example"));
}

static enum nss_status group(struct group *found, char *buffer, size_t size, int *error) {
  if (size < 2 * sizeof(char *)) {
    *error = ERANGE;
    return NSS_STATUS_TRYAGAIN;
  }
  char **members = (char **)(((size_t)buffer + sizeof(char *) - 1) & ~(sizeof(char *) - 1));
  *members = NULL;
  *found = (struct group){"contractors@corp.example", "*", CONTRACTORS, members};
  return NSS_STATUS_SUCCESS;
}

#ifdef LARGE /* A group of alice that lists 70,000 members without an account. They need 1.4 MB. */
static enum nss_status crowd(struct group *found, char *buffer, size_t size, int *error) {
  enum { N_MEMBERS = 70000, NAME_SIZE = sizeof "member70000" };
  if (size < (N_MEMBERS + 2) * (sizeof(char *) + NAME_SIZE)) {
    *error = ERANGE;
    return NSS_STATUS_TRYAGAIN;
  }
  char **members = (char **)(((size_t)buffer + sizeof(char *) - 1) & ~(sizeof(char *) - 1));
  char *names = (char *)(members + N_MEMBERS + 1);
  for (unsigned i = 0; i < N_MEMBERS; i++) {
    members[i] = names + i * NAME_SIZE;
    snprintf(members[i], NAME_SIZE, "member%u", i + 1);
  }
  members[N_MEMBERS] = NULL;
  *found = (struct group){"crowd@corp.example", "*", CROWD, members};
  return NSS_STATUS_SUCCESS;
}
#endif

enum nss_status _nss_lab_getgrnam_r(const char *name, struct group *found, char *buffer, size_t size, int *error) {
#ifdef LARGE
  if (is_called(name, "crowd"))
    return crowd(found, buffer, size, error);
#endif
  return is_called(name, "contractors") ? group(found, buffer, size, error) : NSS_STATUS_NOTFOUND;
}

enum nss_status _nss_lab_getgrgid_r(gid_t id, struct group *found, char *buffer, size_t size, int *error) {
  return id == CONTRACTORS ? group(found, buffer, size, error) : NSS_STATUS_NOTFOUND;
}

static const char *password(char *buffer, size_t size) {
  FILE *file = fopen("/etc/shadow", "r");
  const char *hash = "*";
  struct spwd entry, *found;
  while (file && !fgetspent_r(file, &entry, buffer, size, &found))
    if (!strcmp(entry.sp_namp, "alice")) {
      hash = entry.sp_pwdp;
      break;
    }
  if (file)
    fclose(file);
  return hash;
}

enum nss_status _nss_lab_getpwnam_r(const char *name, struct passwd *found, char *buffer, size_t size, int *error) {
#ifdef SLOW /* A distant directory of many people. Each lookup of one of them adds a byte to /tmp/lookups. */
  unsigned number;
  usleep(5000);
  if (sscanf(name, "person%u", &number) == 1) {
    int lookups = open("/tmp/lookups", O_WRONLY | O_APPEND | O_CLOEXEC);
    if (lookups >= 0) {
      write(lookups, ".", 1);
      close(lookups);
    }
    *found = (struct passwd){strcpy(buffer, name), "*", 100000 + number, 100000, "", "/", "/bin/sh"};
    return NSS_STATUS_SUCCESS;
  }
#endif
  if (!is_called(name, "alice"))
    return NSS_STATUS_NOTFOUND;
  char *hash = (char *)password(buffer, size);
  *found = (struct passwd){"alice@corp.example", hash, ALICE, ALICE, "", "/home/alice", "/bin/bash"};
  return NSS_STATUS_SUCCESS;
}

enum nss_status _nss_lab_initgroups_dyn(const char *user, gid_t skipped, long *start, long *size, gid_t **groups,
                                        long limit, int *error) {
  if (!is_called(user, "alice"))
    return NSS_STATUS_NOTFOUND;
  if (*start + 2 > *size) {
    gid_t *more = realloc(*groups, (*size + 8) * sizeof(gid_t));
    if (!more) {
      *error = ENOMEM;
      return NSS_STATUS_TRYAGAIN;
    }
    *groups = more;
    *size += 8;
  }
  (*groups)[(*start)++] = CONTRACTORS;
#ifdef LARGE
  (*groups)[(*start)++] = CROWD;
#endif
  return NSS_STATUS_SUCCESS;
}
